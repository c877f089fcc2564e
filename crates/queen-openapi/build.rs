//! Joins the files of `sidecar/openapi/` into one document.
//!
//! `introduction.json` has everything but `paths` and `components`. Each other file has these two for one resource, and
//! `common.json` has the components that several resources use. Members are copied as text, so they keep their order.

use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::Path;
use std::{env, fs};

const FOLDER: &str = "../../sidecar/openapi";
const INTRODUCTION: &str = "introduction.json";

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// An object whose members come from several files.
#[derive(Default)]
struct Joined {
    names: BTreeSet<String>,
    parts: Vec<String>,
}

impl Joined {
    fn add(&mut self, object: &str) -> Result<()> {
        for name in members(object)?.into_keys() {
            if let Some(name) = self.names.replace(name) {
                return Err(format!("another file defines {name}, too").into());
            }
        }
        self.parts.push(without_braces(object).to_owned());
        Ok(())
    }

    fn text(&self) -> String {
        self.parts.join(",")
    }
}

#[derive(Default)]
struct Resources {
    paths: Joined,
    /// By their kind, such as `schemas`.
    components: BTreeMap<String, Joined>,
}

impl Resources {
    fn add(&mut self, file: &Path) -> Result<()> {
        for (key, value) in members(&fs::read_to_string(file)?)? {
            match key.as_str() {
                "paths" => self.paths.add(value.get())?,
                "components" => {
                    for (kind, named) in members(value.get())? {
                        self.components.entry(kind).or_default().add(named.get())?;
                    }
                }
                _ => return Err(format!("{key} belongs in {INTRODUCTION}").into()),
            }
        }
        Ok(())
    }
}

fn main() -> Result<()> {
    println!("cargo::rerun-if-changed={FOLDER}");
    let mut files = fs::read_dir(FOLDER)?.map(|entry| Ok(entry?.path())).collect::<Result<BTreeSet<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|end| end == "json") && !file.ends_with(INTRODUCTION));
    let mut resources = Resources::default();
    for file in files {
        resources.add(&file).map_err(|error| format!("{}: {error}", file.display()))?;
    }

    let introduction = fs::read_to_string(Path::new(FOLDER).join(INTRODUCTION))?;
    members(&introduction).map_err(|error| format!("{INTRODUCTION}: {error}"))?;
    let kinds =
        resources.components.iter().map(|(kind, named)| format!("\n    \"{kind}\": {{{}\n    }}", named.text()));
    let document = format!(
        "{{{},\n  \"paths\": {{{}\n  }},\n  \"components\": {{{}\n  }}\n}}\n",
        without_braces(&introduction),
        resources.paths.text(),
        kinds.collect::<Vec<_>>().join(","),
    );
    let document = with_wide_numbers(document);
    members(&document).map_err(|error| format!("the joined document is not JSON; is an object empty? {error}"))?;
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("openapi.json"), document)?)
}

/// Without a format, generated clients in Java and Go have 32 bits for an offset, a number of bytes or a delay.
fn with_wide_numbers(mut document: String) -> String {
    for (name, format) in [("integer", "int64"), ("number", "double")] {
        for kind in [r#": "N""#, r#": ["N", "null"]"#, r#":"N""#, r#":["N","null"]"#] {
            let member = format!(r#""type"{}"#, kind.replace('N', name));
            document = document.replace(&member, &format!(r#"{member}, "format": "{format}""#));
        }
    }
    document
}

fn members(object: &str) -> Result<BTreeMap<String, &RawValue>> {
    Ok(serde_json::from_str(object)?)
}

/// Returns the members of a valid JSON object as text.
fn without_braces(object: &str) -> &str {
    let object = object.trim();
    object[1..object.len() - 1].trim_end()
}
