//! Compiles or runs one WASI preview 1 module for the host runner.
//!
//! `compile` reads a module from stdin and writes native code to stdout. `run FILE` reads a JSON
//! request from stdin, runs that code, and writes a JSON result to stdout. Both give up root before
//! they interpret a byte of the module. A refusal goes to stderr, with exit status 1.
mod privileges;
mod run;

use std::io::{Read, Write, stdin, stdout};
use std::process::ExitCode;

use wasmtime::{Config, Engine, ExternType, Module, Result, bail};

fn engine() -> Result<Engine> {
    Engine::new(Config::new().consume_fuel(true))
}

fn compile() -> Result<()> {
    privileges::drop_all()?;
    let mut source = Vec::new();
    stdin().read_to_end(&mut source)?;
    if !source.starts_with(b"\0asm") && !source.windows(7).any(|text| text == b"(module") {
        bail!("it is neither a WebAssembly binary nor WebAssembly text");
    }
    let engine = engine()?;
    let module = Module::new(&engine, wat::parse_bytes(&source)?)?;
    if !matches!(module.get_export("_start"), Some(ExternType::Func(_))) {
        bail!("it exports no function `_start`; build it as a WASI preview 1 command");
    }
    // An import that WASI lacks is refused now rather than at the first run.
    run::linker(&engine)?.instantiate_pre(&module)?;
    Ok(stdout().write_all(&module.serialize()?)?)
}

fn dispatch() -> Result<()> {
    match std::env::args().skip(1).collect::<Vec<_>>().as_slice() {
        [command] if command == "compile" => compile(),
        [command, code] if command == "run" => {
            let outcome = run::run(&engine()?, code, &serde_json::from_reader(stdin().lock())?)?;
            Ok(serde_json::to_writer(stdout().lock(), &outcome)?)
        }
        _ => bail!("usage: novacron-function compile | run FILE"),
    }
}

fn main() -> ExitCode {
    let Err(error) = dispatch() else {
        return ExitCode::SUCCESS;
    };
    eprintln!("{error:#}");
    ExitCode::FAILURE
}
