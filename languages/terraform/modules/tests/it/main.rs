//! Tests of addresses, decoding, the module tree and variable values.

mod addresses;
mod inputs;
mod modules;
mod newer;
mod providers;
mod static_errors;

use anneal_tf_functions::NoHost;
use anneal_tf_modules::{InputSource, Loaded, MemoryLoader};
use anneal_tf_syntax::Diagnostics;

fn try_load(files: &[(&str, &str)], sources: &[InputSource]) -> (Option<Loaded>, Diagnostics) {
    let mut loader = MemoryLoader::new(files.iter().copied());
    let mut diagnostics = Diagnostics::new();
    let loaded =
        anneal_tf_modules::load(&mut loader, sources, &NoHost, "default", &mut diagnostics);
    (loaded, diagnostics)
}

#[track_caller]
fn load(files: &[(&str, &str)], sources: &[InputSource]) -> Loaded {
    let (loaded, diagnostics) = try_load(files, sources);
    loaded.unwrap_or_else(|| panic!("{}", render(&diagnostics)))
}

/// Returns the rendered diagnostics of a configuration that must be invalid.
#[track_caller]
fn errors(files: &[(&str, &str)], sources: &[InputSource]) -> String {
    let (loaded, diagnostics) = try_load(files, sources);
    assert!(loaded.is_none(), "the configuration is valid");
    render(&diagnostics)
}

fn render(diagnostics: &Diagnostics) -> String {
    let rendered: Vec<_> = diagnostics.iter().map(ToString::to_string).collect();
    rendered.join("\n")
}

fn flag(name: &str, text: &str) -> InputSource {
    let (name, text) = (name.to_owned(), text.to_owned());
    InputSource::Flag { name, text }
}
