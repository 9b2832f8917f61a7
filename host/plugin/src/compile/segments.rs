//! Removes the empty data segments from a component's modules before they are compiled.
//!
//! A pre-initialized component is a snapshot of an instance's memory. If it was made from another
//! snapshot, it keeps an empty segment for each segment of that one, which is about 10,000 in a
//! JavaScript project. wasmtime sets up every segment in every new instance, so they slow each
//! call.

use std::borrow::Cow;

use std::ops::Range;

use wasm_encoder::{ComponentSectionId, DataCountSection, DataSection, Module, RawSection};
use wasmparser::types::TypesRef;
use wasmparser::{BinaryReader, DataKind, Operator, Parser, Payload, Result};

/// A module with fewer empty segments is left unchanged, since they cost nothing measurable.
const EMPTY_SEGMENTS_MIN: usize = 100;
const HEADER_BYTES: usize = 8;
const PAGE_BYTES: u64 = 64 << 10;

/// Returns the component without its empty segments. A malformed component is returned unchanged,
/// so that the compiler reports the error.
pub(super) fn without_empty_segments(component: &[u8]) -> Cow<'_, [u8]> {
    rewrite_component(component).ok().flatten().map_or(component.into(), Cow::from)
}

/// Returns `None` if no module of the component has changed.
fn rewrite_component(component: &[u8]) -> Result<Option<Vec<u8>>> {
    if !Parser::is_component(component) {
        return Ok(None);
    }
    let mut reader = BinaryReader::new(component, 0);
    let mut output = wasm_encoder::Component::new();
    let mut has_changed = false;
    reader.read_bytes(HEADER_BYTES)?;
    while !reader.eof() {
        let id = reader.read_u8()?;
        let length = reader.read_var_u32()?;
        let data = reader.read_bytes(length as usize)?;
        let module =
            if id == ComponentSectionId::CoreModule as u8 { rewrite_module(data)? } else { None };
        has_changed |= module.is_some();
        output.section(&RawSection { id, data: module.as_deref().unwrap_or(data) });
    }
    Ok(has_changed.then(|| output.finish()))
}

/// Returns the module without its empty segments. Returns `None` if there are only a few, or if the
/// code refers to a segment by its index, which removing segments would change.
fn rewrite_module(module: &[u8]) -> Result<Option<Vec<u8>>> {
    let payloads = Parser::new(0).parse_all(module).collect::<Result<Vec<_>>>()?;
    let Some(segments) = payloads.iter().find_map(|payload| match payload {
        Payload::DataSection(segments) => Some(segments.clone()),
        _ => None,
    }) else {
        return Ok(None);
    };
    let count = segments.count();
    let mut remaining = DataSection::new();
    if (count as usize) < EMPTY_SEGMENTS_MIN {
        return Ok(None);
    }
    let types = wasmparser::validate(module)?;
    for segment in segments {
        let segment = segment?;
        if !segment.data.is_empty() || may_trap(&segment.kind, types.as_ref()) {
            remaining.raw(slice(module, segment.range));
        }
    }
    if ((count - remaining.len()) as usize) < EMPTY_SEGMENTS_MIN || refers_to_a_segment(&payloads)?
    {
        return Ok(None);
    }
    let mut output = Module::new();
    for payload in &payloads {
        match (payload, payload.as_section()) {
            (Payload::DataSection(_), _) => output.section(&remaining),
            (Payload::DataCountSection { .. }, _) => {
                output.section(&DataCountSection { count: remaining.len() })
            }
            (_, Some((id, range))) => {
                output.section(&RawSection { id, data: slice(module, range) })
            }
            (_, None) => continue,
        };
    }
    Ok(Some(output.finish()))
}

fn slice(module: &[u8], range: Range<u64>) -> &[u8] {
    &module[range.start as usize..range.end as usize]
}

/// Even an empty segment fails the instantiation if it starts beyond its memory.
fn may_trap(segment: &DataKind<'_>, types: TypesRef<'_>) -> bool {
    let DataKind::Active { memory_index, offset_expr } = segment else { return false };
    let mut operators = offset_expr.get_operators_reader();
    match (operators.read(), operators.read()) {
        (Ok(Operator::I32Const { value }), Ok(Operator::End)) => {
            u64::from(value.cast_unsigned()) > types.memory_at(*memory_index).initial * PAGE_BYTES
        }
        _ => true,
    }
}

fn refers_to_a_segment(payloads: &[Payload<'_>]) -> Result<bool> {
    for payload in payloads {
        let Payload::CodeSectionEntry(function) = payload else { continue };
        for operator in function.get_operators_reader()? {
            if matches!(operator?, Operator::MemoryInit { .. } | Operator::DataDrop { .. }) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn component(empty: usize, code: &str) -> Vec<u8> {
        let empty = r#"(data "") (data (i32.const 0) "")"#.repeat(empty);
        wat::parse_str(format!(
            r#"(component (core module (memory 1) (func {code}) {empty} (data (i32.const 8) "kept")))"#
        ))
        .unwrap()
    }

    #[test]
    fn empty_segments_are_removed_unless_the_code_names_a_segment() {
        let naming = component(100, "data.drop 150");

        assert_eq!(without_empty_segments(&component(100, "")), component(0, ""));
        assert_eq!(without_empty_segments(&naming), naming);
        assert_eq!(without_empty_segments(&naming[..50]), &naming[..50]);
    }

    #[test]
    fn segments_that_fail_the_instantiation_or_the_validation_stay() {
        for segment in [r#"(data (i32.const 65537) "")"#, r#"(data (memory 7) (i32.const 0) "")"#] {
            let text = format!("(component (core module (memory 1) {}))", segment.repeat(100));
            let component = wat::parse_str(text).unwrap();

            assert_eq!(without_empty_segments(&component), component);
        }
    }
}
