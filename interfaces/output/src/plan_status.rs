//! Shows on standard error what a slow plan is reading or waiting for.
//!
//! A terminal gets one line that is updated and finally erased. A log gets a line for each operation
//! that holds up the plan, and a line per interval.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anneal_client::v1::PlanProgress;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::address::with_addresses;
use crate::{note, text};

/// How long a plan runs before its first line, and an operation before a log names it.
const QUIET_TIME: Duration = Duration::from_millis(1500);
const TICK: Duration = Duration::from_millis(100);
/// Maximum length of an operation's description, in characters.
const MAX_DESCRIPTION_CHARS: usize = 300;

/// How the status of a plan is shown.
#[derive(Clone, Copy, Debug)]
pub enum Style {
    /// One updating line.
    Terminal,
    /// Plain lines, at least one per `interval`.
    Log { interval: Duration },
}

/// Shows the status of a plan until it is dropped.
pub struct StatusLine {
    bar: Option<ProgressBar>,
    stop: mpsc::Sender<()>,
    /// A thread, because a plan without a member blocks the command's task.
    thread: Option<JoinHandle<()>>,
}

impl StatusLine {
    /// Starts polling `progress`.
    pub fn start(style: Style, progress: impl Fn() -> PlanProgress + Send + 'static) -> Self {
        let (bar, mut log) = match style {
            Style::Terminal => (Some(terminal_line()), None),
            Style::Log { interval } => (None, Some(LogPace::new(interval))),
        };
        let ((stop, stopped), started, line) = (mpsc::channel(), Instant::now(), bar.clone());
        let show = move || {
            while stopped.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout) {
                let (progress, elapsed) = (progress(), started.elapsed());
                if let Some(line) = line.as_ref().filter(|_| elapsed >= QUIET_TIME) {
                    line.set_message(describe(&progress, elapsed));
                } else if log.as_mut().is_some_and(|it| it.is_due(&progress, elapsed)) {
                    note(&describe(&progress, elapsed));
                }
            }
        };
        // Without a thread, the plan continues silently.
        let thread = thread::Builder::new().spawn(show).ok();
        Self { bar, stop, thread }
    }

    /// Prints a note above the line.
    pub fn note(&self, text: &str) {
        match self.drawn_bar() {
            Some(bar) => bar.suspend(|| note(text)),
            None => note(text),
        }
    }

    fn drawn_bar(&self) -> Option<&ProgressBar> {
        self.bar.as_ref().filter(|bar| !bar.message().is_empty())
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
        match (self.drawn_bar(), &self.bar) {
            (Some(bar), _) => bar.finish_and_clear(),
            (None, Some(unused)) => unused.set_draw_target(ProgressDrawTarget::hidden()),
            (None, None) => {}
        }
    }
}

fn terminal_line() -> ProgressBar {
    let style = ProgressStyle::with_template("{wide_msg}").expect("the template is valid");
    ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr()).with_style(style)
}

/// Returns a line such as `[12 s, 40 read] reading aws_vpc.main and 3 more`.
fn describe(progress: &PlanProgress, elapsed: Duration) -> String {
    let oldest = progress.running.first();
    let oldest = with_addresses(oldest.map_or("computing the plan", String::as_str));
    let oldest = text::truncated(&oldest, MAX_DESCRIPTION_CHARS);
    let read = match progress.finished {
        0 => String::new(),
        count => format!(", {count} read"),
    };
    let more = match progress.running_count {
        0 | 1 => String::new(),
        count => format!(" and {} more", count - 1),
    };
    format!("[{}{read}] {oldest}{more}", text::span(elapsed))
}

/// Decides when a log gets a line. All times count from the start of the plan.
struct LogPace {
    interval: Duration,
    /// The oldest operation, and when it was first seen as the oldest.
    oldest: (Option<String>, Duration),
    /// The operation that the last line named, and the time of that line.
    printed: Option<(Option<String>, Duration)>,
}

impl LogPace {
    fn new(interval: Duration) -> Self {
        Self {
            interval,
            oldest: (None, Duration::ZERO),
            printed: None,
        }
    }

    fn is_due(&mut self, progress: &PlanProgress, now: Duration) -> bool {
        let oldest = progress.running.first();
        if self.oldest.0.as_ref() != oldest {
            self.oldest = (oldest.cloned(), now);
        }
        let has_passed = |time, since| now.saturating_sub(since) >= time;
        let is_due = match &self.printed {
            None => now >= QUIET_TIME,
            Some((named, time)) => {
                let is_news = oldest.is_some() && named.as_ref() != oldest;
                has_passed(self.interval, *time)
                    || (is_news && has_passed(QUIET_TIME, self.oldest.1))
            }
        };
        if is_due {
            self.printed = Some((oldest.cloned(), now));
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(description: String) -> PlanProgress {
        PlanProgress {
            running: vec![description],
            running_count: 1,
            finished: 0,
        }
    }

    /// Returns the ticks of the first 25 seconds at which a log gets a line.
    fn logged_ticks(oldest: impl Fn(u32) -> u32) -> Vec<u32> {
        let mut pace = LogPace::new(Duration::from_secs(10));
        let is_due = |tick: &u32| pace.is_due(&running(oldest(*tick).to_string()), TICK * *tick);
        (0..250).filter(is_due).collect()
    }

    #[test]
    fn log_gets_a_line_per_interval_however_many_operations_pass() {
        assert_eq!(logged_ticks(|_| 0), [15, 115, 215]);
        assert_eq!(logged_ticks(|tick| tick), [15, 115, 215]);
    }

    #[test]
    fn log_names_the_next_slow_operation() {
        assert_eq!(logged_ticks(|tick| u32::from(tick >= 40)), [15, 55, 155]);
    }

    #[test]
    fn line_has_counts_and_no_control_characters() {
        let progress = PlanProgress {
            running_count: 4,
            finished: 40,
            ..running("reading a\n\u{1b}b".to_owned())
        };
        assert_eq!(
            describe(&progress, Duration::from_secs(12)),
            "[12 s, 40 read] reading a \u{fffd}b and 3 more"
        );
    }
}
