//! Engine configuration.

use std::time::Duration;

/// Engine configuration, including limits on the cost of loading a module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineOptions {
    /// Whether to count instructions as Wasmtime fuel, reported in
    /// [`Usage::fuel`](crate::Usage::fuel). The count is machine-independent, but slows
    /// plugins down, so enable it only for measurements. Default: false.
    pub count_fuel: bool,
    /// Timeout for one compilation, including the wait for a free slot; 1 s to 10 min. A
    /// compilation that times out cannot be killed and keeps its slot, so no more than
    /// `compilations` ever run at once.
    pub compile_timeout: Duration,
    /// Maximum concurrent compilations; 1 to 16. Modules below and above 1 MiB count separately.
    pub compilations: usize,
    /// Size of a module or component, in bytes; up to 256 MiB.
    pub module_bytes: usize,
    /// Functions, summed over the nested modules.
    pub functions: u64,
    /// Size of one function body, in bytes. For reference, CPython's interpreter loop is
    /// 417 KiB, with a control-flow complexity of 35 million.
    pub function_bytes: u64,
    /// Local variables, summed over all functions. A few bytes can declare fifty thousand,
    /// and each adds compile time.
    pub locals: u64,
    /// Parameters of a function: a call passes them all with two bytes of code.
    pub params: u64,
    /// Results of a function, and parameters and results of a block. A two-byte call or
    /// branch handles all of them. Toolchains normally emit one.
    pub results: u64,
    /// Control-flow complexity of one function. Compile time and memory grow with it, and
    /// it can be quadratic in the function's size.
    ///
    /// Each block, branch and indirect call costs the number of locals plus its nesting
    /// depth. A loop adds 8 per preceding loop, and an indirect call 4 per preceding one. A
    /// branch table adds four times the base cost per entry, plus the square of its entry
    /// count.
    pub function_flow: u64,
    /// Control-flow complexity, summed over all functions.
    pub flow: u64,
    /// Types, summed over the nested modules and components.
    pub types: u64,
    /// Imports, exports, aliases and instances, summed over the nested modules
    /// and components.
    pub items: u64,
    /// Nested modules and components.
    pub nested: u64,
    /// Maximum initial memory in bytes, summed over the module's memories. Most of a Python
    /// module is its initial memory, so this is close to `module_bytes`.
    pub initial_memory: u64,
    /// Maximum initial table elements, summed over the module's tables.
    pub initial_table_elements: u64,
}

impl Default for EngineOptions {
    fn default() -> Self {
        Self {
            count_fuel: false,
            compile_timeout: Duration::from_secs(60),
            compilations: 2,
            module_bytes: 128 << 20,
            functions: 50_000,
            function_bytes: 512 << 10,
            locals: 2_000_000,
            params: 128,
            results: 4,
            function_flow: 36_000_000,
            flow: 400_000_000,
            types: 50_000,
            items: 200_000,
            nested: 200,
            initial_memory: 120 << 20,
            initial_table_elements: 100_000,
        }
    }
}

/// An option that is out of its range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("engine option {option} must be {range}")]
pub struct OptionsError {
    /// The name of the option.
    pub option: &'static str,
    /// The allowed range.
    pub range: &'static str,
}

impl EngineOptions {
    /// Checks that every option is in range.
    ///
    /// # Errors
    /// Returns the first option that is out of range.
    pub fn validate(&self) -> Result<(), OptionsError> {
        let time = Duration::from_secs(1)..=Duration::from_secs(600);
        if !time.contains(&self.compile_timeout) {
            return Err(OptionsError {
                option: "compile_timeout",
                range: "1 s to 10 min",
            });
        }
        if !(1..=16).contains(&self.compilations) {
            return Err(OptionsError {
                option: "compilations",
                range: "1 to 16",
            });
        }
        if !(8..=256 << 20).contains(&self.module_bytes) {
            return Err(OptionsError {
                option: "module_bytes",
                range: "8 bytes to 256 MiB",
            });
        }
        Ok(())
    }
}
