// Package exactjson decodes JSON without rounding the numbers that end up in an `any`.
package exactjson

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
)

// A shorter number has at most 15 digits, which a float64 always keeps.
const longNumberBytesMin = 16

// Unmarshal is json.Unmarshal, except that an `any` gets a json.Number if a float64 would lose digits.
func Unmarshal(data []byte, target any) error {
	if !mayHaveLongNumber(data) || !json.Valid(data) {
		return json.Unmarshal(data, target)
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	err := decoder.Decode(target)
	restoreFloats(reflect.ValueOf(target))
	return err
}

func mayHaveLongNumber(data []byte) bool {
	length := 0
	for _, c := range data {
		if c != '.' && (c < '0' || c > '9') {
			length = 0
		} else if length++; length == longNumberBytesMin {
			return true
		}
	}
	return false
}

// restoreFloats replaces each json.Number in an `any` by its float64, if that is exact.
func restoreFloats(value reflect.Value) {
	switch value.Kind() {
	case reflect.Pointer, reflect.Interface:
		if value.Kind() == reflect.Interface && value.CanSet() {
			if number, ok := value.Interface().(json.Number); ok {
				value.Set(reflect.ValueOf(narrowest(number)))
			}
		}
		restoreFloats(value.Elem())
	case reflect.Struct:
		for i := range value.NumField() {
			field := value.Type().Field(i)
			if field.IsExported() || (field.Anonymous && field.Type.Kind() == reflect.Struct) {
				restoreFloats(value.Field(i))
			}
		}
	case reflect.Slice, reflect.Array:
		for i := range value.Len() {
			restoreFloats(value.Index(i))
		}
	case reflect.Map:
		for _, key := range value.MapKeys() {
			// A map's entry can't be changed in place.
			entry := reflect.New(value.Type().Elem()).Elem()
			entry.Set(value.MapIndex(key))
			restoreFloats(entry)
			value.SetMapIndex(key, entry)
		}
	}
}

// narrowest returns a float64 if that has all digits of the number, and otherwise the number itself.
func narrowest(number json.Number) any {
	float, err := number.Float64()
	isInteger := !strings.ContainsAny(string(number), ".eE")
	if err != nil || (isInteger && max(float, -float) >= 1<<53) {
		return number
	}
	digits := digitsOf(string(number))
	// Some producers write a float with 17 digits, where fewer would do.
	if digits == digitsOf(strconv.FormatFloat(float, 'e', -1, 64)) || digits == digitsOf(strconv.FormatFloat(float, 'e', 16, 64)) {
		return float
	}
	return number
}

// digitsOf returns a number's significant digits.
func digitsOf(number string) string {
	mantissa, _, _ := strings.Cut(strings.ToLower(number), "e")
	return strings.Trim(strings.ReplaceAll(mantissa, ".", ""), "-0")
}
