//! Generates the client from the document that `npm run sdk` writes.

use std::{env, error::Error, fs, path::Path};

use progenitor::{GenerationSettings, Generator, InterfaceStyle};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=openapi.json");
    let text = fs::read_to_string("openapi.json")
        .map_err(|error| format!("openapi.json: {error}; run `npm run sdk -- rust`"))?;
    let mut settings = GenerationSettings::default();
    settings.with_interface(InterfaceStyle::Builder);
    let document = serde_json::from_str(&text)?;
    let code = Generator::new(&settings).generate_tokens(&document)?;
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("generated.rs"), code.to_string())?)
}
