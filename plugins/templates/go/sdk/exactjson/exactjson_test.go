package exactjson

import (
	"encoding/json"
	"reflect"
	"testing"
)

func TestOnlyANumberThatAFloatWouldRoundKeepsItsText(t *testing.T) {
	var order struct {
		Items []map[string]any
		Total any
	}
	data := `{"Total": 12.5, "Items": [{"id": 1234567890123456789, "amount": 12.345678901234567891, "rest": [0, 0.10000000000000001]}]}`

	if err := Unmarshal([]byte(data), &order); err != nil {
		t.Fatal(err)
	}

	item := map[string]any{"id": json.Number("1234567890123456789"), "amount": json.Number("12.345678901234567891"), "rest": []any{0.0, 0.1}}
	if order.Total != 12.5 || !reflect.DeepEqual(order.Items[0], item) {
		t.Fatalf("%#v", order)
	}
}
