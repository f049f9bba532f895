//! Explains why a file that the user names cannot be a plan of Anneal.

use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::path::Path;

use anneal_output::exit::{Failure, Outcome};

use crate::Program;

/// The first bytes of a zip archive, which is the format of OpenTofu's and Terraform's plans.
const ZIP_MAGIC: [u8; 4] = *b"PK\x03\x04";

/// Fails if the file at `path` cannot be opened, or is a plan of OpenTofu or Terraform.
pub fn check(program: Program, path: &Path) -> Outcome {
    let mut start = [0; ZIP_MAGIC.len()];
    let problem = match File::open(path).map(|mut file| file.read_exact(&mut start)) {
        Err(error) if error.kind() == ErrorKind::NotFound => "does not exist".to_owned(),
        Err(error) => format!("cannot be read: {error}"),
        Ok(Ok(())) if start == ZIP_MAGIC => {
            "is a zip archive, such as a plan that OpenTofu or Terraform saved; Anneal reads only \
             its own plans"
                .to_owned()
        }
        Ok(_) => return Ok(()),
    };
    Err(Failure::with_hint(
        format!("{} {problem}", path.display()),
        format!("to save a plan, run: {program} plan -out=FILE"),
    ))
}
