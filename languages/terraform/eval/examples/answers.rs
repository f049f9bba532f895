//! Evaluates expressions for `tests/compare/hcl/expressions/compare.py`. Reads an expression from each line
//! of stdin and writes its result to stdout, both as JSON strings.

#[path = "../tests/it/cases.rs"]
mod cases;

use std::io::{self, BufWriter, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};

fn main() -> io::Result<()> {
    let operands = cases::Operands::load();
    let mut out = BufWriter::new(io::stdout().lock());
    for line in io::stdin().lines() {
        let expression: String = serde_json::from_str(&line?)?;
        let answer = catch_unwind(AssertUnwindSafe(|| operands.describe(&expression)));
        let answer = answer.unwrap_or_else(|_| "panic".to_owned());
        writeln!(out, "{}", serde_json::to_string(&answer)?)?;
    }
    out.flush()
}
