//! Generates the WIT reference and the C bindings from `wit/`.

use std::fmt::Write as _;

use wit_bindgen_core::Files;
use wit_bindgen_core::wit_parser::{
    Docs, Function, Interface, InterfaceId, Resolve, Type, TypeDef, TypeDefKind, TypeId, WorldId,
    WorldItem,
};

use crate::{files, root, text};

/// Path of the page.
pub const PAGE: &str = "docs/reference/wit.md";

/// Directory of the C bindings.
pub const C: &str = "sdk/c/bindings";

const HEAD: &str = "\
# Host functions

Generated from [`wit/`](../../wit) by `make generated`; do not edit.

These are all the functions between a plugin and the host. Most of them need a
[grant](security.md#grants). The [SDKs](../../sdk) wrap them for each language.

```python
from aedile_plugin import sql

rows = sql.database(\"app\").query(\"SELECT account FROM sessions\")
```

In a tick, this Python code calls `query` of the [interface `sql`](#interface-sql), so the job needs
the grant `sql.query`.

The plugin itself exports the [interface `maintenance`](#interface-maintenance). Each section links
to the definitions of its types, which describe every field.
";

/// Returns the path and contents of each file generated from `wit/`.
#[must_use]
pub fn generated() -> Vec<(String, Vec<u8>)> {
    let mut files = vec![(PAGE.to_owned(), page().0.into_bytes())];
    files.extend(c());
    files
}

fn resolve() -> (Resolve, WorldId) {
    let mut resolve = Resolve::default();
    let (package, _) = resolve.push_dir(root().join("wit")).expect("valid WIT");
    let world = resolve.select_world(&[package], Some("plugin"));
    (resolve, world.expect("the world `plugin`"))
}

fn c() -> Vec<(String, Vec<u8>)> {
    let (mut resolve, world) = resolve();
    let mut files = Files::default();
    wit_bindgen_c::Opts::default()
        .build()
        .generate(&mut resolve, world, &mut files)
        .expect("bindings for C");
    files
        .iter()
        .map(|(name, bytes)| (format!("{C}/{name}"), bytes.to_vec()))
        .collect()
}

/// Renders the page, and lists the undocumented items.
#[must_use]
pub fn page() -> (String, Vec<String>) {
    let (resolve, world) = resolve();
    let mut page = Page {
        resolve: &resolve,
        text: HEAD.to_owned(),
        bare: Vec::new(),
    };
    page.world(world);
    let text = page.text.replace("\n\n\n", "\n\n").trim_end().to_owned() + "\n";
    (text, page.bare)
}

struct Page<'a> {
    resolve: &'a Resolve,
    text: String,
    bare: Vec<String>,
}

impl Page<'_> {
    fn world(&mut self, id: WorldId) {
        let world = &self.resolve.worlds[id];
        let package = world.package.map(|id| &self.resolve.packages[id].name);
        let package = package.map(ToString::to_string).unwrap_or_default();
        let _ = writeln!(self.text, "\n## World `{}` of `{package}`\n", world.name);
        self.docs(&world.name, &world.docs);
        let side = |items: &mut dyn Iterator<Item = &WorldItem>| -> Vec<InterfaceId> {
            let mut ids: Vec<_> = items.filter_map(interface).collect();
            ids.sort_by_key(|id| {
                let name = self.resolve.interfaces[*id].name.as_deref();
                ORDER.iter().position(|known| Some(*known) == name)
            });
            ids
        };
        let (imports, exports) = (
            side(&mut world.imports.values()),
            side(&mut world.exports.values()),
        );
        for id in imports.into_iter().chain(exports) {
            self.interface(id);
        }
    }

    fn name(&self, id: InterfaceId) -> &str {
        self.resolve.interfaces[id].name.as_deref().expect("a name")
    }

    fn interface(&mut self, id: InterfaceId) {
        let interface: &Interface = &self.resolve.interfaces[id];
        let name = self.name(id).to_owned();
        let _ = writeln!(self.text, "\n## Interface `{name}`\n");
        self.docs(&name, &interface.docs);
        for function in interface.functions.values() {
            self.function(&name, function);
        }
        let types: Vec<_> = interface
            .types
            .values()
            .map(|&id| &self.resolve.types[id])
            .filter(|ty| !self.is_used(ty))
            .collect();
        if types.is_empty() {
            return;
        }
        let names: Vec<_> = types.into_iter().map(|ty| self.ty(&name, ty)).collect();
        let declares = |path: &String| text(path).contains(&format!("interface {name} {{"));
        let path = files("wit").into_iter().find(declares).expect("its file");
        let _ = writeln!(self.text, "[Types](../../{path}): {}.", names.join(", "));
    }

    /// Whether a type is imported from another interface with `use`.
    fn is_used(&self, ty: &TypeDef) -> bool {
        match ty.kind {
            TypeDefKind::Type(Type::Id(id)) => self.resolve.types[id].owner != ty.owner,
            _ => false,
        }
    }

    fn function(&mut self, interface: &str, function: &Function) {
        let params: Vec<_> = function
            .params
            .iter()
            .map(|param| format!("{}: {}", param.name, self.written(param.ty)))
            .collect();
        let result = function
            .result
            .map(|ty| format!(" -> {}", self.written(ty)));
        let _ = writeln!(
            self.text,
            "`{}: func({}){}`\n",
            function.name,
            params.join(", "),
            result.unwrap_or_default()
        );
        self.docs(&format!("{interface}.{}", function.name), &function.docs);
    }

    /// Returns a type's entry in the list, and notes its undocumented parts.
    fn ty(&mut self, interface: &str, ty: &TypeDef) -> String {
        let name = ty.name.as_ref().expect("a name");
        let parts: Vec<_> = match &ty.kind {
            TypeDefKind::Record(of) => of
                .fields
                .iter()
                .map(|field| (&field.name, &field.docs))
                .collect(),
            TypeDefKind::Variant(of) => of
                .cases
                .iter()
                .map(|case| (&case.name, &case.docs))
                .collect(),
            TypeDefKind::Enum(of) => of
                .cases
                .iter()
                .map(|case| (&case.name, &case.docs))
                .collect(),
            TypeDefKind::Type(_) => Vec::new(),
            other => panic!("{interface}.{name}: cannot render a {}", other.as_str()),
        };
        for (part, docs) in parts.into_iter().chain([(name, &ty.docs)]) {
            if docs.contents.as_deref().is_none_or(str::is_empty) {
                self.bare.push(format!("{interface}.{name}: {part}"));
            }
        }
        format!("`{name}`")
    }

    fn docs(&mut self, item: &str, docs: &Docs) {
        match docs.contents.as_deref().map(str::trim) {
            None | Some("") => self.bare.push(item.to_owned()),
            Some(text) => {
                let _ = writeln!(self.text, "{text}\n");
            }
        }
    }

    /// Formats a type in WIT syntax.
    fn written(&self, ty: Type) -> String {
        let name = match ty {
            Type::Bool => "bool",
            Type::U8 => "u8",
            Type::U16 => "u16",
            Type::U32 => "u32",
            Type::U64 => "u64",
            Type::S8 => "s8",
            Type::S16 => "s16",
            Type::S32 => "s32",
            Type::S64 => "s64",
            Type::F32 => "f32",
            Type::F64 => "f64",
            Type::Char => "char",
            Type::String => "string",
            Type::ErrorContext => "error-context",
            Type::Id(id) => return self.defined(id),
        };
        name.to_owned()
    }

    fn defined(&self, id: TypeId) -> String {
        let ty = &self.resolve.types[id];
        if let Some(name) = &ty.name {
            return name.clone();
        }
        let part = |ty: &Option<Type>| ty.map_or_else(|| "_".to_owned(), |ty| self.written(ty));
        match &ty.kind {
            TypeDefKind::List(of) => format!("list<{}>", self.written(*of)),
            TypeDefKind::Option(of) => format!("option<{}>", self.written(*of)),
            TypeDefKind::Result(of) => match of.err {
                None => format!("result<{}>", part(&of.ok)),
                Some(_) => format!("result<{}, {}>", part(&of.ok), part(&of.err)),
            },
            TypeDefKind::Tuple(of) => {
                let parts: Vec<_> = of.types.iter().map(|ty| self.written(*ty)).collect();
                format!("tuple<{}>", parts.join(", "))
            }
            other => panic!("cannot render a {}", other.as_str()),
        }
    }
}

/// The order of the interfaces on the page.
const ORDER: [&str; 19] = [
    "maintenance",
    "job",
    "run",
    "logging",
    "state",
    "commands",
    "storage",
    "metrics",
    "labeled-metrics",
    "streams",
    "records",
    "nodes",
    "bucket",
    "http",
    "sql",
    "uploads",
    "versions",
    "backup",
    "types",
];

fn interface(item: &WorldItem) -> Option<InterfaceId> {
    match item {
        WorldItem::Interface { id, .. } => Some(*id),
        _ => None,
    }
}
