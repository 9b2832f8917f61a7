//! Conversions between JavaScript values and the Rust types of the plugin contract.

use rquickjs::convert::{Coerced, List};
use rquickjs::{Ctx, Error, FromJs, Function, IntoJs, Object, Result, TypedArray, Value};

/// A string whose lone surrogates, which UTF-8 cannot hold, are replaced.
pub struct Text(pub String);

impl<'js> FromJs<'js> for Text {
    fn from_js(ctx: &Ctx<'js>, value: Value<'js>) -> Result<Self> {
        let text = rquickjs::String::from_js(ctx, value)?.to_cstring()?;
        // Checking is several times faster than a lossy conversion that finds nothing to replace.
        let valid = str::from_utf8(text.as_bytes());
        Ok(Self(
            valid
                .map_or_else(|_| String::from_utf8_lossy(text.as_bytes()).into_owned(), Into::into),
        ))
    }
}

/// A `Uint8Array`.
pub struct Bytes(pub Vec<u8>);

impl<'js> FromJs<'js> for Bytes {
    fn from_js(ctx: &Ctx<'js>, value: Value<'js>) -> Result<Self> {
        let array = TypedArray::<u8>::from_js(ctx, value)?;
        // SAFETY: no JavaScript runs before the bytes are copied.
        Ok(Self(unsafe { array.as_bytes() }.unwrap_or_default().to_vec()))
    }
}

impl<'js> IntoJs<'js> for Bytes {
    fn into_js(self, ctx: &Ctx<'js>) -> Result<Value<'js>> {
        // A copy counts towards the next garbage collection, and can be transferred.
        TypedArray::new_copy(ctx.clone(), self.0).map(TypedArray::into_value)
    }
}

/// An array of `[name, value]`.
pub struct Pairs(pub Vec<(String, String)>);

impl<'js> FromJs<'js> for Pairs {
    fn from_js(ctx: &Ctx<'js>, value: Value<'js>) -> Result<Self> {
        let pairs = Vec::<List<(Text, Text)>>::from_js(ctx, value)?;
        Ok(Self(pairs.into_iter().map(|List((name, value))| (name.0, value.0)).collect()))
    }
}

impl<'js> IntoJs<'js> for Pairs {
    fn into_js(self, ctx: &Ctx<'js>) -> Result<Value<'js>> {
        self.0.into_iter().map(List).collect::<Vec<_>>().into_js(ctx)
    }
}

/// Adds a native function to the runtime's `host` object.
pub fn define<'js, P>(
    host: &Object<'js>,
    name: &str,
    function: impl rquickjs::function::IntoJsFunc<'js, P> + 'js,
) -> Result<()> {
    host.set(name, Function::new(host.ctx().clone(), function)?)
}

/// Describes an exception that the runtime did not catch.
pub fn describe(ctx: &Ctx<'_>, error: &Error) -> String {
    if !error.is_exception() {
        return error.to_string();
    }
    let thrown = ctx.catch();
    // QuickJS throws null if it cannot allocate the error.
    let text = thrown.get::<Coerced<String>>().ok().filter(|_| !thrown.is_null());
    text.map_or_else(|| "out of memory".into(), |text| text.0)
}
