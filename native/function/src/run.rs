//! One run of a compiled module, with fuel, a memory limit and only the granted access.
use std::collections::BTreeMap;
use std::fs::File;

use serde::{Deserialize, Serialize};
use wasmtime::{
    Engine, Error, Linker, Module, Result, Store, StoreLimits, StoreLimitsBuilder, Trap,
};
use wasmtime_wasi::p1::{self, WasiP1Ctx};
use wasmtime_wasi::p2::pipe::{MemoryInputPipe, MemoryOutputPipe};
use wasmtime_wasi::{FsPerms, I32Exit, WasiCtxBuilder};

use crate::privileges;

const TABLE_ELEMENTS_MAX: usize = 1_000_000;

#[derive(Deserialize)]
struct Directory {
    path: String,
    writable: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Request {
    name: String,
    fuel: u64,
    memory_bytes: usize,
    output_bytes_max: usize,
    env: BTreeMap<String, String>,
    directories: Vec<Directory>,
    input: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Outcome {
    /// None if the module did not exit by itself; `problem` then says why.
    exit_code: Option<i32>,
    problem: Option<String>,
    stdout: String,
    stderr: String,
    fuel_used: u64,
}

pub struct State {
    wasi: WasiP1Ctx,
    limits: StoreLimits,
}

pub fn linker(engine: &Engine) -> Result<Linker<State>> {
    let mut linker = Linker::new(engine);
    p1::add_to_linker_sync(&mut linker, |state: &mut State| &mut state.wasi)?;
    Ok(linker)
}

fn problem_of(error: &Error, request: &Request) -> String {
    if matches!(error.downcast_ref(), Some(Trap::OutOfFuel)) {
        return format!("it used up its fuel of {}", request.fuel);
    }
    let cause = error.root_cause().to_string();
    if cause.contains("growing memory") {
        return format!(
            "it needs more memory than its limit of {} bytes",
            request.memory_bytes
        );
    }
    cause
}

pub fn run(engine: &Engine, code: &str, request: &Request) -> Result<Outcome> {
    let code = File::open(code)?;
    let [stdout, stderr] = [(); 2].map(|()| MemoryOutputPipe::new(request.output_bytes_max));
    let mut wasi = WasiCtxBuilder::new();
    wasi.arg(&request.name)
        .envs(&request.env.iter().collect::<Vec<_>>());
    wasi.stdin(MemoryInputPipe::new(request.input.clone()));
    wasi.stdout(stdout.clone())
        .stderr(stderr.clone())
        .allow_blocking_current_thread(true);
    for Directory { path, writable } in &request.directories {
        let access = if *writable {
            FsPerms::ReadWrite
        } else {
            FsPerms::ReadOnly
        };
        wasi.preopened_dir(path, path, access)
            .map_err(|error| error.context(path.clone()))?;
    }
    privileges::drop_all()?;

    // SAFETY: the runner passes only files that `compile` wrote on this host, in its own folder.
    let module = unsafe { Module::deserialize_open_file(engine, code) }?;
    let limits = StoreLimitsBuilder::new()
        .memory_size(request.memory_bytes)
        .memories(1)
        .tables(8)
        .table_elements(TABLE_ELEMENTS_MAX)
        .trap_on_grow_failure(true)
        .build();
    let mut store = Store::new(
        engine,
        State {
            wasi: wasi.build_p1(),
            limits,
        },
    );
    store.limiter(|state| &mut state.limits);
    store.set_fuel(request.fuel)?;
    let ended = linker(engine)?
        .instantiate(&mut store, &module)
        .and_then(|instance| instance.get_typed_func::<(), ()>(&mut store, "_start"))
        .and_then(|start| start.call(&mut store, ()));
    let (exit_code, problem) = match ended {
        Ok(()) => (Some(0), None),
        Err(error) => match error.downcast_ref() {
            Some(I32Exit(code)) => (Some(*code), None),
            None => (None, Some(problem_of(&error, request))),
        },
    };
    let text = |pipe: &MemoryOutputPipe| String::from_utf8_lossy(&pipe.contents()).into_owned();
    let fuel_used = request.fuel - store.get_fuel()?;
    Ok(Outcome {
        exit_code,
        problem,
        stdout: text(&stdout),
        stderr: text(&stderr),
        fuel_used,
    })
}
