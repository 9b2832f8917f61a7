//! `outboxd plugin build`: turns a JavaScript bundle or a core module into a component.
//!
//! A *core module* is plain WebAssembly, as C and Go compilers produce it. It becomes a component
//! by adding the types of the *contract*, which is the plugin interface in `wit/v1`, and an adapter
//! for WASI 0.1. `bundle.rs` handles JavaScript. The engine, the WIT files and the adapter are
//! embedded in the binary, so no other tool is needed.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use outboxd_base::input;
use outboxd_files::is_source;
use outboxd_plugin::{COMPONENT_BYTES_MAX, Kind, error_chain, kind};
use wasi_preview1_component_adapter_provider::{
    WASI_SNAPSHOT_PREVIEW1_ADAPTER_NAME as ADAPTER_NAME,
    WASI_SNAPSHOT_PREVIEW1_REACTOR_ADAPTER as ADAPTER,
};
use wasmparser::{Parser, Payload};
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};
use wit_parser::{Resolve, SourceMap};

use super::args::BuildArgs;
use super::bundle::{self, Form};
use super::templates;
use crate::cli::options::Global;
use crate::cli::{output, settings};
use outboxd_config::WrongSettings;

/// The version of `wit/v1`.
const NEWEST_VERSION: &str = "1.3.0";
/// The versions of the contract that a module may be compiled for.
const VERSIONS: [&str; 4] = [NEWEST_VERSION, "1.2.0", "1.1.0", "1.0.0"];
/// The WIT world with all imports of the contract. A component keeps only those that its module
/// uses.
const WORLD: &str = "plugin-wasi-http";

/// Writes the component to `--output`, or by default to `NAME.wasm` if the file is `NAME.core.wasm`
/// or `NAME.js`.
pub async fn build(global: &Global, args: BuildArgs) -> anyhow::Result<()> {
    let file = &*args.file;
    let output_file = match args.output {
        Some(output_file) => output_file,
        None => default_output(file)?,
    };
    let content = std::fs::File::open(file).and_then(|file| input::file(file, COMPONENT_BYTES_MAX));
    let content = content.with_context(|| format!("cannot read {file:?}"))?;
    // By default, a JavaScript bundle becomes a *snapshot* of the engine's memory after its
    // top-level code has run. The alternative is to append its bytecode to the unchanged engine.
    let form = if args.no_snapshot { Form::Bytecode } else { Form::Snapshot };
    let component = if is_source(file) {
        bundle::component_of(&settings::load_without_database(global)?, file, content, form).await
    } else {
        component_of(content)
    };
    let component = component.map_err(|why| anyhow!("{file:?} cannot become a plugin: {why}"))?;
    write_atomically(&output_file, &component)
        .with_context(|| format!("cannot write {output_file:?}"))?;
    output::line(format!(
        "wrote {}, a component of {} bytes",
        output_file.display(),
        component.len()
    ));
    if is_source(file) && form == Form::Bytecode {
        output::line(
            "it is not a snapshot, so each new instance loads the bundle again; rebuild it before you deploy",
        );
    }
    Ok(())
}

/// Writes a temporary file and renames it, so that a relay that watches the folder never reads a
/// partial file.
fn write_atomically(path: &Path, content: &[u8]) -> std::io::Result<()> {
    let folder =
        path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // Use the mode of an ordinary new file. By default, only its owner can read a temporary file.
    let permissions = std::fs::Permissions::from_mode(0o666);
    let temporary = tempfile::Builder::new().permissions(permissions).tempfile_in(folder)?;
    std::fs::write(temporary.path(), content)?;
    temporary.persist(path).map_err(|error| error.error)?;
    Ok(())
}

/// Returns `NAME.wasm` in the same folder as `file`.
fn default_output(file: &Path) -> anyhow::Result<PathBuf> {
    if is_source(file) {
        return Ok(file.with_extension("wasm"));
    }
    let stem = file
        .file_name()
        .and_then(|name| name.to_str())
        .and_then(|name| name.strip_suffix(".core.wasm"));
    let named = stem
        .filter(|stem| !stem.is_empty())
        .map(|stem| file.with_file_name(format!("{stem}.wasm")));
    named.ok_or_else(|| {
        WrongSettings::one(format!(
            "{file:?} is not named NAME.core.wasm; name the component to write with --output"
        ))
    })
}

/// Turns a core module into a component.
fn component_of(mut module: Vec<u8>) -> Result<Vec<u8>, String> {
    if kind(&module)? == Kind::Component {
        return Err("it is already a component; inspect it with \"outboxd plugin check\"".into());
    }
    let damaged = |error| format!("it is damaged: {}", error_chain(&error));
    let module_interface = ModuleInterface::of(&module).map_err(damaged)?;
    module_interface.check()?;
    if !module_interface.has_world {
        let (resolve, world) = parse_contract(module_interface.version()?)
            .map_err(|error| format!("the contract in this binary: {error:#}"))?;
        let canonical_names = false;
        embed_component_metadata(
            &mut module,
            &resolve,
            world,
            StringEncoding::UTF8,
            canonical_names,
        )
        .map_err(|error| error_chain(&error))?;
    }
    let mut encoder = ComponentEncoder::default();
    let encoded = (encoder.validate(true).module(&module))
        .and_then(|encoder| encoder.adapter(ADAPTER_NAME, ADAPTER))
        .and_then(|encoder| encoder.encode());
    encoded.map_err(|error| error_chain(&error))
}

/// Parses the contract, which is part of the project templates, and finds the world to build for.
fn parse_contract(version: &str) -> anyhow::Result<(Resolve, wit_parser::WorldId)> {
    // A package is either one file or all files of a folder below deps.
    let mut packages: BTreeMap<&str, SourceMap> = BTreeMap::new();
    for (path, text) in templates::WIT {
        let package = match path.split('/').collect::<Vec<_>>().as_slice() {
            ["wit", "deps", folder, _file] => *folder,
            _ => path,
        };
        packages.entry(package).or_default().push_str(path, *text);
    }
    let main = packages.remove("wit/plugin.wit").context("it lacks wit/plugin.wit")?;
    let parse = |sources: SourceMap| {
        sources.parse().map_err(|(sources, error)| anyhow!(error.render(&sources)))
    };
    let deps = packages.into_values().map(parse).collect::<anyhow::Result<Vec<_>>>()?;
    let mut resolve = Resolve::default();
    let package = resolve.push_groups(parse(main)?, deps)?;
    let world = resolve.select_world(&[package], Some(WORLD))?;
    // The encoder matches exports by their exact name, which contains the version. So the contract
    // gets the module's version number. Nothing else has to change: earlier versions are subsets of
    // the newest, and a component keeps only the functions that it uses.
    resolve.packages[package].name.version = Some(version.parse()?);
    Ok((resolve, world))
}

/// Returns the name under which a core module exports the handler, in this version of the contract.
fn handler_export_name(version: &str) -> String {
    format!("outboxd:plugin/handler@{version}#handle")
}

/// Imports and exports of a core module.
#[derive(Default)]
struct ModuleInterface {
    exports: Vec<String>,
    /// The module and the name of each import.
    imports: Vec<(String, String)>,
    /// Whether a binding generator has already embedded a WIT world in the module, which is then
    /// kept.
    has_world: bool,
}

impl ModuleInterface {
    fn of(module: &[u8]) -> wasmparser::Result<ModuleInterface> {
        let mut module_interface = ModuleInterface::default();
        for payload in Parser::new(0).parse_all(module) {
            match payload? {
                Payload::ImportSection(imports) => {
                    for import in imports.into_imports() {
                        let import = import?;
                        module_interface.imports.push((import.module.into(), import.name.into()));
                    }
                }
                Payload::ExportSection(exports) => {
                    for export in exports {
                        module_interface.exports.push(export?.name.into());
                    }
                }
                Payload::CustomSection(section) if section.name().starts_with("component-type") => {
                    module_interface.has_world = true;
                }
                _ => {}
            }
        }
        Ok(module_interface)
    }

    /// The version of the contract that the module's export names.
    fn version(&self) -> Result<&'static str, String> {
        VERSIONS
            .into_iter()
            .find(|version| self.exports.contains(&handler_export_name(version)))
            .ok_or_else(|| {
                let listed = if self.exports.is_empty() {
                    "nothing".to_owned()
                } else {
                    self.exports.join(", ")
                };
                let listed = outboxd_core::safe_text(&listed, 500);
                format!(
                    "it exports {listed}, but no {:?}, which is what a relay calls",
                    handler_export_name(NEWEST_VERSION)
                )
            })
    }

    /// Finds common mistakes, and says what to do about them.
    fn check(&self) -> Result<(), String> {
        if self.exports.iter().any(|export| export == "_start") {
            return Err("it is a program, with a `_start` that runs once; build it as a reactor: \
                `-mexec-model=reactor` for clang, `-buildmode=c-shared` for Go"
                .into());
        }
        // A module can import only from the WASI adapter and from WIT interfaces, whose names have
        // a colon.
        let is_known = |module: &str| module.contains(':') || module == ADAPTER_NAME;
        let unknown = self.imports.iter().find(|(module, _)| !is_known(module));
        match unknown {
            None => Ok(()),
            Some((module, name)) => Err(format!(
                "it imports {:?} from {:?}, which no relay provides; link the library that defines it",
                outboxd_core::safe_text(name, 100),
                outboxd_core::safe_text(module, 100)
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use wit_parser::WorldItem;

    use super::super::args::Lang;
    use super::*;

    const HANDLER: &str = r#"
        (func (export "outboxd:plugin/handler@1.3.0#handle")
            (param i32 i32 i32 i32 i32 i32 i32 i32 i32 i32 i32 i32 i64) (result i32) unreachable)
        (memory (export "memory") 1)
        (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) unreachable)"#;

    fn built(imports: &str, body: &str) -> Result<Vec<u8>, String> {
        component_of(wat::parse_str(format!("(module {imports} {body})")).unwrap())
    }

    #[test]
    fn a_module_becomes_a_component_with_the_imports_that_it_uses() {
        let component = built(
            r#"(import "wasi_snapshot_preview1" "random_get" (func (param i32 i32) (result i32)))
            (import "outboxd:plugin/context@1.3.0" "deadline-ms" (func (result i64)))"#,
            HANDLER,
        )
        .unwrap();

        assert_eq!(kind(&component), Ok(Kind::Component));
        let text = String::from_utf8_lossy(&component).into_owned();
        assert!(
            text.contains("outboxd:plugin/context@1.3.0")
                && text.contains("wasi:random/random@0.2")
        );
        assert!(
            !text.contains("outboxd:plugin/secrets@1.3.0")
                && !text.contains("wasi:http/outgoing-handler")
        );
    }

    #[test]
    fn a_module_of_an_earlier_contract_becomes_a_component_of_that_contract() {
        let import = r#"(import "outboxd:plugin/context@1.0.0" "deadline-ms" (func (result i64)))"#;

        let component = built(import, &HANDLER.replace(NEWEST_VERSION, "1.0.0")).unwrap();

        // A relay that speaks only 1.0 would refuse the later version's number and functions.
        let text = String::from_utf8_lossy(&component).into_owned();
        assert!(text.contains("outboxd:plugin/messages@1.0.0"));
        assert!(!text.contains("@1.3.0") && !text.contains("saved") && !text.contains("brokers"));
    }

    #[test]
    fn the_newest_version_is_that_of_the_templates() {
        let package = format!("package outboxd:plugin@{NEWEST_VERSION};");

        assert!(templates::WIT.iter().any(|(_, text)| text.contains(&package)));
    }

    #[test]
    fn a_module_that_names_its_world_keeps_it() {
        let (resolve, _) = parse_contract(NEWEST_VERSION).unwrap();
        let package = resolve
            .worlds
            .iter()
            .find_map(|(_, world)| world.package.filter(|_| world.name == "plugin"));
        let world = resolve.select_world(&[package.unwrap()], Some("plugin")).unwrap();
        let streaming = r#"(import "wasi:http/outgoing-handler@0.2.12" "handle" (func (param i32 i32 i32 i32)))"#;
        let built = |imports: &str| {
            let mut module = wat::parse_str(format!("(module {imports} {HANDLER})")).unwrap();
            let canonical_names = false;
            embed_component_metadata(
                &mut module,
                &resolve,
                world,
                StringEncoding::UTF8,
                canonical_names,
            )
            .unwrap();
            component_of(module)
        };

        assert_eq!(kind(&built("").unwrap()), Ok(Kind::Component));
        let error = built(streaming).unwrap_err();
        assert!(error.contains("wasi:http/outgoing-handler"), "{error}");
    }

    #[test]
    fn a_file_that_cannot_become_a_plugin_is_refused_with_the_reason() {
        let component = built("", HANDLER).unwrap();
        let later = HANDLER.replace(NEWEST_VERSION, "1.9.0");
        let module = |imports, body| wat::parse_str(format!("(module {imports} {body})")).unwrap();
        for (bytes, words) in [
            (component, "it is already a component"),
            (b"int main() {}".to_vec(), "this is text"),
            (b"\x7fELF\x02\x01\x01\0".to_vec(), "not a WebAssembly file"),
            (b"\0asm\x01\0\0\0\x01\xff".to_vec(), "it is damaged: "),
            (module("", ""), "it exports nothing, but no \"outboxd:plugin/handler@1.3.0#handle\""),
            (
                module("", r#"(func (export "handle"))"#),
                "it exports handle, but no \"outboxd:plugin/handler@1.3.0#handle\"",
            ),
            (module("", &later), "it exports outboxd:plugin/handler@1.9.0#handle, "),
            (module("", r#"(func (export "_start"))"#), "-mexec-model=reactor"),
            (
                module(r#"(import "env" "cJSON_Parse" (func))"#, HANDLER),
                "it imports \"cJSON_Parse\" from \"env\"",
            ),
            (
                module(r#"(import "outboxd:plugin/queue@1.3.0" "push" (func))"#, HANDLER),
                "outboxd:plugin/queue@1.3.0",
            ),
            (
                module(r#"(import "outboxd:plugin/context@1.3.0" "deadline" (func))"#, HANDLER),
                "deadline",
            ),
            (module(r#"(import "wasi_snapshot_preview1" "fork" (func))"#, HANDLER), "fork"),
            (
                module("", r#"(func (export "outboxd:plugin/handler@1.3.0#handle"))"#),
                "handler@1.3.0#handle",
            ),
        ] {
            let error = component_of(bytes).unwrap_err();
            assert!(error.contains(words) && !error.contains('\n'), "{error}");
        }
    }

    #[test]
    fn the_templates_have_bindings_for_every_function_of_the_contract() {
        let text =
            |lang| templates::sdk(lang).into_iter().map(|(_, text)| text).collect::<String>();
        let go = text(Lang::Go);
        let c = text(Lang::C);
        let (resolve, _) = parse_contract(NEWEST_VERSION).unwrap();
        let (_, world) = resolve.worlds.iter().find(|(_, world)| world.name == "plugin").unwrap();
        let interfaces = world.imports.values().filter_map(|import| match import {
            WorldItem::Interface { id, .. } => Some(*id),
            _ => None,
        });
        let mut count = 0;
        for interface in interfaces {
            let name = resolve.id_of(interface).unwrap();
            for function in resolve.interfaces[interface].functions.keys() {
                count += 1;
                assert!(
                    go.contains(&format!("//go:wasmimport {name} {function}\n")),
                    "Go lacks {name} {function}"
                );
                let import =
                    format!("__import_module__(\"{name}\"), __import_name__(\"{function}\")");
                assert!(c.contains(&import), "C lacks {name} {function}");
            }
        }
        assert!(count >= 16, "only {count} functions");
    }

    #[test]
    fn the_default_output_is_in_the_core_modules_folder() {
        assert_eq!(
            default_output(Path::new("a/orders.core.wasm")).unwrap(),
            Path::new("a/orders.wasm")
        );
        assert!(default_output(Path::new("a/orders.wasm")).is_err());
        assert!(default_output(Path::new(".core.wasm")).is_err());
    }
}
