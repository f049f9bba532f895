//! The way of a stack to its end, as it is shown: a bar with counts and the actions now running on a terminal, plain
//! lines in a pipe, also while nothing happens, nothing when a program reads.
//!
//! Knows events and snapshots; decides nothing.

use std::collections::HashMap;
use std::pin::pin;
use std::time::{Duration, Instant};

use anneal_client::v1;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use tokio::time::timeout;

use super::running::Running;
use super::{note, on_terminal, table, text};
use crate::duration::FAR;
use crate::exit::Outcome;

/// Redraws of the bar while nothing happens, so that its clock goes on.
const TICK: Duration = Duration::from_millis(200);
/// In a pipe, stacks with more resources than this get counts instead of a line for each event.
const LINES_FOR_RESOURCES: u64 = 1_000;
/// Resources whose last failure is remembered.
const REASONS_REMEMBERED: usize = 1_000;
/// What runs now is looked up in stacks of no more resources than one page of a listing has.
const RUNNING_FOR_RESOURCES: u64 = 1_000;

/// Where progress goes.
pub(crate) enum Progress {
    /// A terminal.
    Bar(Box<Bar>),
    /// A pipe.
    Lines(Box<Lines>),
    /// Nowhere.
    Silent,
}

impl Progress {
    /// For people, on standard output. Where that is no terminal, what runs is said every `interval`: a job that is silent for long
    /// is taken for dead.
    pub(crate) fn for_people(interval: Option<Duration>) -> Self {
        if on_terminal() {
            Self::Bar(Box::new(Bar::new()))
        } else {
            Self::Lines(Box::new(Lines::new(interval)))
        }
    }

    /// For programs: standard output is the answer's alone, so what runs is said every `interval` on standard error.
    pub(crate) fn aside(interval: Option<Duration>) -> Self {
        match interval {
            Some(interval) => Self::Lines(Box::new(Lines {
                aside: true,
                ..Lines::new(Some(interval))
            })),
            None => Self::Silent,
        }
    }

    /// Something happened.
    pub(crate) fn event(&mut self, event: &v1::Event) -> Outcome {
        match self {
            Self::Bar(bar) => {
                bar.event(event);
                Ok(())
            }
            Self::Lines(lines) => {
                let told = lines.event(event);
                self.unless_nobody_reads(told)
            }
            Self::Silent => Ok(()),
        }
    }

    /// Whoever read the progress has gone (`anneal up | head -1`): the stack is followed all the same.
    fn unless_nobody_reads(&mut self, told: Outcome) -> Outcome {
        match told {
            Err(failure) if failure.is_silent() => {
                *self = Self::Silent;
                Ok(())
            }
            told => told,
        }
    }

    /// The stack as it is now.
    pub(crate) fn stack(&mut self, stack: &v1::Stack) -> Outcome {
        match self {
            Self::Bar(bar) => {
                bar.stack(stack);
                Ok(())
            }
            Self::Lines(lines) => {
                let told = lines.stack(stack);
                self.unless_nobody_reads(told)
            }
            Self::Silent => Ok(()),
        }
    }

    /// Whether it is to be told from time to time what runs.
    pub(crate) fn wants_looks(&self) -> bool {
        match self {
            Self::Bar(bar) => bar.counts.in_flight > 0,
            Self::Lines(lines) => lines.interval.is_some(),
            Self::Silent => false,
        }
    }

    /// Whether the stack is small enough to look at its resources for that.
    pub(crate) fn names_running(&self) -> bool {
        let total = match self {
            Self::Bar(bar) => bar.counts.total,
            Self::Lines(lines) => lines.total,
            Self::Silent => return false,
        };
        total <= RUNNING_FOR_RESOURCES
    }

    /// The resources that are acted on now, or soon again; none if that is not known at the moment.
    pub(crate) fn running(&mut self, resources: Option<Vec<v1::Resource>>) -> Outcome {
        match self {
            Self::Bar(bar) => {
                if let Some(resources) = resources {
                    bar.running.look(resources, Instant::now());
                }
                bar.draw();
                Ok(())
            }
            Self::Lines(lines) => {
                let told = lines.running(resources, Instant::now());
                self.unless_nobody_reads(told)
            }
            Self::Silent => Ok(()),
        }
    }

    /// Something about the way itself.
    pub(crate) fn remark(&self, text: &str) {
        match self {
            Self::Bar(bar) => bar.bar.suspend(|| note(text)),
            _ => note(text),
        }
    }

    /// Makes room for the answer.
    pub(crate) fn done(self) {
        if let Self::Bar(bar) = self {
            bar.bar.finish_and_clear();
        }
    }
}

/// The bar on a terminal.
pub(crate) struct Bar {
    bar: ProgressBar,
    running: Running,
    reasons: Reasons,
    counts: v1::Counts,
}

impl Bar {
    fn new() -> Self {
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stdout());
        bar.set_style(style());
        bar.set_length(1);
        bar.enable_steady_tick(TICK);
        Self {
            bar,
            running: Running::default(),
            reasons: Reasons::default(),
            counts: v1::Counts::default(),
        }
    }

    fn event(&mut self, event: &v1::Event) {
        if is_worth_a_line(event) {
            let line = self.reasons.line(event);
            self.bar.suspend(|| println_quietly(&line));
        }
        self.draw();
    }

    fn stack(&mut self, stack: &v1::Stack) {
        self.counts = stack.counts.unwrap_or_default();
        if self.counts.in_flight == 0 {
            self.running.clear();
        }
        self.draw();
    }

    fn draw(&self) {
        // A bar without a length is drawn full, and nothing is done yet.
        self.bar.set_length(self.counts.total.max(1));
        self.bar.set_position(self.counts.settled);
        self.bar.set_message(format!(
            "{}{}",
            text::counts(&self.counts),
            self.running.lines(Instant::now())
        ));
    }
}

/// The message has further lines: what runs now.
const STYLE: &str = "{elapsed_precise} [{bar:30}] {msg}";

fn style() -> ProgressStyle {
    ProgressStyle::with_template(STYLE)
        .unwrap_or_else(|_| ProgressStyle::default_bar())
        .progress_chars("=> ")
}

fn println_quietly(line: &str) {
    use std::io::Write;
    // Progress that nobody can read any more is no reason to stop following.
    let _ = writeln!(std::io::stdout(), "{}", text::printable(line));
}

/// Lines in a pipe.
pub(crate) struct Lines {
    /// On standard error, and nothing but what runs.
    aside: bool,
    last: Option<v1::Counts>,
    total: u64,
    /// Why it does not go on, as far as that is known.
    reason: String,
    interval: Option<Duration>,
    /// When it was last said what runs.
    said: Instant,
    running: Running,
    reasons: Reasons,
}

impl Lines {
    fn new(interval: Option<Duration>) -> Self {
        Self {
            aside: false,
            last: None,
            total: 0,
            reason: String::new(),
            interval,
            said: Instant::now(),
            running: Running::default(),
            reasons: Reasons::default(),
        }
    }

    /// `12 of 40 settled; running: db (create, 35 s)`, when it is time for that.
    fn running(&mut self, resources: Option<Vec<v1::Resource>>, now: Instant) -> Outcome {
        if let Some(resources) = resources {
            self.running.look(resources, now);
        }
        let (Some(interval), Some(counts)) = (self.interval, self.last) else {
            return Ok(());
        };
        if now.duration_since(self.said) < interval {
            return Ok(());
        }
        self.said = now;
        let mut line = format!("{} of {} settled", counts.settled, counts.total);
        match self.running.sentence(now) {
            running if !running.is_empty() => line.push_str(&format!("; {running}")),
            _ if counts.in_flight > 0 => line.push_str(&format!("; {} running", counts.in_flight)),
            _ if self.reason.is_empty() => line.push_str("; nothing runs now"),
            _ => line.push_str(&format!(
                "; nothing runs now: {}",
                text::printable(&self.reason)
            )),
        }
        if self.aside {
            note(&line);
            return Ok(());
        }
        print(&line)
    }

    fn event(&mut self, event: &v1::Event) -> Outcome {
        // The first snapshot tells the size; what comes before it is the change itself.
        let wanted = self.total <= LINES_FOR_RESOURCES || is_worth_a_line(event);
        if wanted && !self.aside {
            print(&self.reasons.line(event))?;
        }
        Ok(())
    }

    fn stack(&mut self, stack: &v1::Stack) -> Outcome {
        let counts = stack.counts.unwrap_or_default();
        self.total = counts.total;
        self.reason.clone_from(&stack.reason);
        let wanted = self.total > LINES_FOR_RESOURCES && !self.aside;
        if wanted && self.last.as_ref() != Some(&counts) {
            print(&format!("{}: {}", stack.name, text::counts(&counts)))?;
        }
        self.last = Some(counts);
        Ok(())
    }
}

/// Waits for an answer that may take long. Every `interval` it is said on standard error what is waited for.
pub(crate) async fn waiting_for<T>(
    what: &str,
    interval: Option<Duration>,
    answer: impl Future<Output = T>,
) -> T {
    let began = Instant::now();
    let mut answer = pin!(answer);
    loop {
        match timeout(interval.unwrap_or(FAR), &mut answer).await {
            Ok(answer) => return answer,
            Err(_) => note(&format!("{what}, for {}", text::span(began.elapsed()))),
        }
    }
}

fn print(line: &str) -> Outcome {
    let mut out = super::Out::new();
    out.line(line)?;
    out.done()
}

/// What a person wants to have seen even when the bar has moved on.
fn is_worth_a_line(event: &v1::Event) -> bool {
    match event.kind.as_str() {
        "failed" | "on_hold" | "halted" | "drifted" | "unknown" | "retrying" => true,
        // A provider remarks something.
        "created" | "updated" => super::classify::has_remark(event),
        _ => false,
    }
}

/// What was last said to be wrong with resources: five attempts that fail for one reason need it said once.
#[derive(Default)]
struct Reasons(HashMap<String, String>);

impl Reasons {
    fn line(&mut self, event: &v1::Event) -> String {
        if !matches!(event.kind.as_str(), "failed" | "retrying") || event.text.is_empty() {
            return table::event_without_stack(event);
        }
        if self.0.get(&event.resource) == Some(&event.text) {
            return table::event_without_stack(&v1::Event {
                text: "for the same reason".into(),
                ..event.clone()
            });
        }
        if self.0.len() < REASONS_REMEMBERED {
            self.0.insert(event.resource.clone(), event.text.clone());
        }
        table::event_without_stack(event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_style_of_the_bar_is_readable() {
        assert!(ProgressStyle::with_template(STYLE).is_ok());
    }

    #[test]
    fn a_reason_is_said_again_only_when_it_is_another() {
        let mut reasons = Reasons::default();
        let mut line = |kind: &str, text: &str| {
            reasons.line(&v1::Event {
                resource: "db".into(),
                kind: kind.into(),
                text: text.into(),
                ..Default::default()
            })
        };
        assert!(line("retrying", "exit code 7").ends_with("db  retrying  exit code 7"));
        assert!(line("failed", "exit code 7").ends_with("db  failed  for the same reason"));
        assert!(line("retrying", "exit code 8").ends_with("exit code 8"));
        assert!(line("created", "exit code 8").ends_with("exit code 8"));
    }
}
