//! Migrates a VM: `cargo run --example migrate VM HOST`.

use std::{env, error::Error, process::ExitCode};

use novacron_sdk::Client;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let Err(error) = migrate().await else { return ExitCode::SUCCESS };
    eprintln!("{error}");
    ExitCode::FAILURE
}

async fn migrate() -> Result<(), Box<dyn Error + Send + Sync>> {
    let [_, name, host] = &env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: migrate VM HOST".into());
    };
    let api = Client::connect(&env::var("NOVACRON_API_URL")?, &env::var("NOVACRON_API_TOKEN")?)?;

    let started = api.migrate_vm().vm(name).body_map(|body| body.to(host.clone())).send().await?;
    api.wait(started.into_inner(), |now| println!("{} %", now.percent.unwrap_or(0.0))).await?;
    let vm = api.get_vm().vm(name).send().await?.into_inner();
    println!("{name} runs on {}", vm.host.unwrap_or_default());
    Ok(())
}
