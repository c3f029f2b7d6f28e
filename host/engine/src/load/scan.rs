//! Estimates a module's compilation cost, validates it, and collects its imports and
//! exports.
//!
//! The limits cover costs that grow faster than the module's size. A few bytes can declare
//! fifty thousand locals or a thousand parameters, and nested components multiply their
//! instances at each level.

use wasmparser::types::Types;
use wasmparser::{
    BlockType, ComponentInstance, CompositeInnerType, FuncToValidate, FunctionBody, Operator,
    Parser, Payload, ValidPayload, Validator, ValidatorResources, WasmFeatures,
};

use crate::error::LoadError;
use crate::manifest::MANIFEST_SECTION;
use crate::options::EngineOptions;
use crate::text::sanitize;

/// Maximum instantiations of nested components. Sixteen yield fewer than four hundred
/// instances, however they are nested.
const COMPONENT_INSTANCES: u64 = 16;

/// Maximum nested component and instance types in one section.
const NESTED_TYPES: u64 = 200;

/// The cost of a loop per preceding loop in the function: compile time is quadratic in the
/// number of loops.
const LOOP_COST: u64 = 8;

/// The cost of a function table access per preceding access in the function. Each expands
/// to blocks that lazily initialise the entry: 8192 five-byte calls took 4 s to compile,
/// and 32768 took 105 s.
const INDIRECT_CALL_COST: u64 = 4;

/// The cost of a branch table entry per variable it may carry. 4096 one-byte entries with
/// 500 variables took 49 s and 213 MiB to compile.
const BRANCH_ENTRY_COST: u64 = 4;

/// The result of scanning a module or component.
pub(super) struct Scan {
    /// Imports of nested and outer core modules: module name and item name.
    pub(super) core_imports: Vec<(String, String)>,
    /// Import names of the outermost component.
    pub(super) imports: Vec<String>,
    /// Export names of the outermost component.
    pub(super) exports: Vec<String>,
    /// Contents of the sections that carry a manifest.
    pub(super) manifests: Vec<Vec<u8>>,
    /// Contents of the sections with WIT metadata.
    pub(super) metadata: Vec<Vec<u8>>,
    /// The initial memory in bytes.
    pub(super) memory: u64,
    /// Types of the outermost component.
    pub(super) types: Types,
}

/// Sums over all nested modules and components.
#[derive(Default)]
struct Cost {
    functions: u64,
    locals: u64,
    flow: u64,
    types: u64,
    items: u64,
    nested: u64,
    component_instances: u64,
    memory: u64,
    table_elements: u64,
}

impl Scan {
    pub(super) fn of(bytes: &[u8], options: &EngineOptions) -> Result<Self, LoadError> {
        // Costs first: validating is cheap, but not free.
        let mut pass = Pass::new(bytes, options);
        for payload in Parser::new(0).parse_all(bytes) {
            pass.payload(&payload.map_err(invalid)?)?;
        }
        let types = validate(bytes)?;
        Ok(Self {
            core_imports: pass.core_imports,
            imports: pass.imports,
            exports: pass.exports,
            manifests: pass.manifests,
            metadata: pass.metadata,
            memory: pass.cost.memory,
            types,
        })
    }
}

struct Pass<'o> {
    bytes: &'o [u8],
    options: &'o EngineOptions,
    cost: Cost,
    depth: u32,
    /// How many parameters each type of the current core module has.
    signatures: Vec<u64>,
    core_imports: Vec<(String, String)>,
    imports: Vec<String>,
    exports: Vec<String>,
    manifests: Vec<Vec<u8>>,
    metadata: Vec<Vec<u8>>,
}

impl<'o> Pass<'o> {
    fn new(bytes: &'o [u8], options: &'o EngineOptions) -> Self {
        Self {
            bytes,
            options,
            cost: Cost::default(),
            depth: 0,
            signatures: Vec::new(),
            core_imports: Vec::new(),
            imports: Vec::new(),
            exports: Vec::new(),
            manifests: Vec::new(),
            metadata: Vec::new(),
        }
    }

    fn payload(&mut self, payload: &Payload<'_>) -> Result<(), LoadError> {
        let options = self.options;
        let outermost = self.depth == 0;
        match payload {
            Payload::ModuleSection { .. } | Payload::ComponentSection { .. } => {
                self.depth += 1;
                add(
                    &mut self.cost.nested,
                    1,
                    "the number of nested modules",
                    options.nested,
                )
            }
            Payload::End(_) => {
                self.depth = self.depth.saturating_sub(1);
                Ok(())
            }
            Payload::CustomSection(section) => {
                if section.name() == MANIFEST_SECTION {
                    self.manifests.push(section.data().to_vec());
                }
                if section.name().starts_with("component-type") {
                    self.metadata.push(section.data().to_vec());
                }
                Ok(())
            }
            Payload::Version { .. } => {
                self.signatures.clear();
                Ok(())
            }
            Payload::TypeSection(section) => {
                self.types(section.count())?;
                for group in section.clone() {
                    for ty in group.map_err(invalid)?.types() {
                        self.signature(&ty.composite_type.inner)?;
                    }
                }
                Ok(())
            }
            Payload::CoreTypeSection(section) => self.types(section.count()),
            Payload::ComponentTypeSection(section) => {
                check_type_depth(self.bytes, section.range())?;
                self.types(section.count())
            }
            Payload::ImportSection(section) => {
                for import in section.clone().into_imports() {
                    let import = import.map_err(invalid)?;
                    self.items(1)?;
                    self.core_imports
                        .push((import.module.to_owned(), import.name.to_owned()));
                }
                Ok(())
            }
            Payload::ComponentImportSection(section) => {
                self.items(section.count())?;
                if outermost {
                    for import in section.clone() {
                        self.imports
                            .push(import.map_err(invalid)?.name.name.to_owned());
                    }
                }
                Ok(())
            }
            Payload::ComponentExportSection(section) => {
                self.items(section.count())?;
                if outermost {
                    for export in section.clone() {
                        self.exports
                            .push(export.map_err(invalid)?.name.name.to_owned());
                    }
                }
                Ok(())
            }
            Payload::ExportSection(section) => self.items(section.count()),
            Payload::GlobalSection(section) => self.items(section.count()),
            Payload::ElementSection(section) => self.items(section.count()),
            Payload::DataSection(section) => self.items(section.count()),
            Payload::TagSection(section) => self.items(section.count()),
            Payload::InstanceSection(section) => self.items(section.count()),
            Payload::ComponentAliasSection(section) => self.items(section.count()),
            Payload::ComponentCanonicalSection(section) => self.items(section.count()),
            Payload::ComponentInstanceSection(section) => {
                self.items(section.count())?;
                for instance in section.clone() {
                    if let ComponentInstance::Instantiate { .. } = instance.map_err(invalid)? {
                        add(
                            &mut self.cost.component_instances,
                            1,
                            "the number of component instances",
                            COMPONENT_INSTANCES,
                        )?;
                    }
                }
                Ok(())
            }
            Payload::MemorySection(section) => {
                self.items(section.count())?;
                for memory in section.clone() {
                    let memory = memory.map_err(invalid)?;
                    let page = 1_u64
                        .checked_shl(memory.page_size_log2.unwrap_or(16))
                        .unwrap_or(u64::MAX);
                    let bytes = memory.initial.saturating_mul(page);
                    self.cost.memory = self.cost.memory.saturating_add(bytes);
                }
                if self.cost.memory > options.initial_memory {
                    return Err(LoadError::InitialMemory {
                        found: self.cost.memory,
                        limit: options.initial_memory,
                    });
                }
                Ok(())
            }
            Payload::TableSection(section) => {
                self.items(section.count())?;
                for table in section.clone() {
                    add(
                        &mut self.cost.table_elements,
                        table.map_err(invalid)?.ty.initial,
                        "the number of initial table elements",
                        options.initial_table_elements,
                    )?;
                }
                Ok(())
            }
            Payload::FunctionSection(section) => add(
                &mut self.cost.functions,
                u64::from(section.count()),
                "the number of functions",
                options.functions,
            ),
            Payload::CodeSectionEntry(body) => self.body(body),
            _ => Ok(()),
        }
    }

    fn signature(&mut self, ty: &CompositeInnerType) -> Result<(), LoadError> {
        let (params, results) = match ty {
            CompositeInnerType::Func(ty) => (ty.params().len() as u64, ty.results().len() as u64),
            _ => (0, 0),
        };
        at_most(
            params,
            "the number of parameters of a function",
            self.options.params,
        )?;
        at_most(
            results,
            "the number of results of a function",
            self.options.results,
        )?;
        self.signatures.push(params);
        Ok(())
    }

    fn body(&mut self, body: &FunctionBody<'_>) -> Result<(), LoadError> {
        at_most(
            body.as_bytes().len() as u64,
            "the size of a function in bytes",
            self.options.function_bytes,
        )?;
        let mut locals: u64 = 0;
        for group in body.get_locals_reader().map_err(invalid)? {
            let (count, _) = group.map_err(invalid)?;
            locals = locals.saturating_add(u64::from(count));
            add(
                &mut self.cost.locals,
                u64::from(count),
                "the number of local variables",
                self.options.locals,
            )?;
        }
        self.flow(body, locals)
    }

    /// Adds a function's control-flow cost. Parameters are few enough to ignore.
    fn flow(&mut self, body: &FunctionBody<'_>, locals: u64) -> Result<(), LoadError> {
        let mut flow = 0_u64;
        let mut depth = 0_u64;
        let mut loops = 0_u64;
        let mut indirect_calls = 0_u64;
        for operator in body.get_operators_reader().map_err(invalid)? {
            let mut cost = locals;
            match operator.map_err(invalid)? {
                Operator::Loop { blockty } => {
                    self.block(blockty)?;
                    cost += LOOP_COST * loops;
                    loops += 1;
                    depth += 1;
                }
                Operator::Block { blockty } | Operator::If { blockty } => {
                    self.block(blockty)?;
                    depth += 1;
                }
                Operator::End => {
                    depth = depth.saturating_sub(1);
                    continue;
                }
                Operator::BrTable { targets } => {
                    let entries = u64::from(targets.len()) + 1;
                    let each = BRANCH_ENTRY_COST.saturating_mul(locals + depth) + entries;
                    cost = cost.saturating_add(entries.saturating_mul(each));
                }
                Operator::CallIndirect { .. }
                | Operator::ReturnCallIndirect { .. }
                | Operator::CallRef { .. }
                | Operator::ReturnCallRef { .. }
                | Operator::TableGet { .. } => {
                    cost += INDIRECT_CALL_COST * indirect_calls;
                    indirect_calls += 1;
                }
                Operator::Else
                | Operator::BrIf { .. }
                | Operator::BrOnNull { .. }
                | Operator::BrOnNonNull { .. } => {}
                _ => continue,
            }
            add(
                &mut flow,
                cost.saturating_add(depth),
                "the control-flow complexity of a function (blocks, branches and indirect calls, \
                 weighted by local variables and nesting)",
                self.options.function_flow,
            )?;
        }
        add(
            &mut self.cost.flow,
            flow,
            "the control-flow complexity of all functions",
            self.options.flow,
        )
    }

    fn block(&self, ty: BlockType) -> Result<(), LoadError> {
        let BlockType::FuncType(index) = ty else {
            return Ok(());
        };
        let params = usize::try_from(index)
            .ok()
            .and_then(|index| self.signatures.get(index));
        at_most(
            params.copied().unwrap_or_default(),
            "the number of parameters of a block",
            self.options.results,
        )
    }

    fn types(&mut self, count: u32) -> Result<(), LoadError> {
        let limit = self.options.types;
        add(
            &mut self.cost.types,
            u64::from(count),
            "the number of types",
            limit,
        )
    }

    fn items(&mut self, count: u32) -> Result<(), LoadError> {
        let limit = self.options.items;
        add(
            &mut self.cost.items,
            u64::from(count),
            "the number of imports, exports and other items",
            limit,
        )
    }
}

fn add(sum: &mut u64, more: u64, what: &'static str, limit: u64) -> Result<(), LoadError> {
    *sum = sum.saturating_add(more);
    at_most(*sum, what, limit)
}

fn at_most(found: u64, what: &'static str, limit: u64) -> Result<(), LoadError> {
    if found > limit {
        return Err(LoadError::TooComplex { what, found, limit });
    }
    Ok(())
}

/// The same features as the engine's own: no garbage collection, no threads, no
/// exceptions.
fn features() -> WasmFeatures {
    WasmFeatures::WASM3
        .difference(WasmFeatures::GC_TYPES | WasmFeatures::EXCEPTIONS | WasmFeatures::THREADS)
        .union(WasmFeatures::COMPONENT_MODEL)
}

fn validate(bytes: &[u8]) -> Result<Types, LoadError> {
    let mut validator = Validator::new_with_features(features());
    let mut bodies: Vec<(FuncToValidate<ValidatorResources>, FunctionBody<'_>)> = Vec::new();
    let mut outermost = None;
    for payload in Parser::new(0).parse_all(bytes) {
        match validator
            .payload(&payload.map_err(invalid)?)
            .map_err(invalid)?
        {
            ValidPayload::Func(function, body) => bodies.push((function, body)),
            ValidPayload::End(types) => outermost = Some(types),
            ValidPayload::Ok | ValidPayload::Parser(_) => {}
        }
    }
    let mut allocations = wasmparser::FuncValidatorAllocations::default();
    for (function, body) in bodies {
        let mut function = function.into_validator(allocations);
        function.validate(&body).map_err(invalid)?;
        allocations = function.into_allocations();
    }
    outermost.ok_or_else(|| LoadError::Invalid {
        detail: "unexpected end of file".to_owned(),
    })
}

/// Bounds the nesting depth of a section's types, because the parser recurses without a
/// limit and could overflow the stack.
///
/// Each level starts with the byte 1 (type) followed by 0x41 (component) or 0x42
/// (instance). Counting these pairs gives an upper bound without parsing.
pub(super) fn check_type_depth(
    bytes: &[u8],
    section: std::ops::Range<u64>,
) -> Result<(), LoadError> {
    let pairs = bytes
        .get(section.start as usize..section.end as usize)
        .unwrap_or_default()
        .windows(2)
        .filter(|pair| matches!(pair, [1, 0x41 | 0x42]))
        .count();
    at_most(pairs as u64, "the number of nested types", NESTED_TYPES)
}

pub(super) fn invalid(error: wasmparser::BinaryReaderError) -> LoadError {
    LoadError::Invalid {
        detail: sanitize(&error.to_string()),
    }
}
