//! The prompt of an ATM in a terminal.
//!
//! It shows the leader and whether this ATM sees a majority, and is redrawn as soon as that changes.

use std::borrow::Cow;
use std::io::{self, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, OnceLock};

use reedline::{
    Color, ExampleHighlighter, ExternalPrinter, Highlighter, Prompt, PromptEditMode, PromptHistorySearch,
    PromptHistorySearchStatus, Reedline, Signal, StyledText,
};
use rustix::termios::{InputModes, LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};

use crate::command::{Command, CommandError, MAX_LINE_BYTES, commands_in};
use crate::console::Typing;
use crate::session::Session;
use crate::warnings;

/// The answer to Ctrl-C on an empty line.
const HOW_TO_STOP: &str = "Type quit to stop this ATM, or crash to end it as if the power failed.";

/// Whether the prompt has colours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Colors {
    /// The prompt is green or red.
    On,
    /// `NO_COLOR` is set, or the terminal has no colours.
    Off,
}

impl Colors {
    /// Reads `NO_COLOR` and `TERM`.
    pub fn from_environment() -> Self {
        let refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
        if refused || dumb { Colors::Off } else { Colors::On }
    }
}

/// Prints the log of this process while there is a prompt.
static LOG: OnceLock<Announcer> = OnceLock::new();

/// Whether a prompt shares the screen with the log.
pub(crate) fn has_started() -> bool {
    LOG.get().is_some()
}

/// Standard error, for the log. Each write must be whole lines. If there is a prompt, they appear above it.
#[derive(Clone, Copy, Debug)]
pub struct LogLines;

impl Write for LogLines {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        match LOG.get() {
            Some(announcer) => announcer.say(String::from_utf8_lossy(lines).trim_end().to_owned()),
            // The reader of a pipe may have gone.
            None => drop(io::stderr().write_all(lines)),
        }
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Prints lines for the person at the ATM, above the prompt if there is one.
#[derive(Clone, Debug, Default)]
pub struct Announcer {
    above_prompt: Option<SyncSender<String>>,
    /// Whether the prompt is on the screen. While a command runs, it is not.
    is_editing: Arc<AtomicBool>,
}

impl Announcer {
    /// Prints a line.
    pub fn say(&self, line: String) {
        match &self.above_prompt {
            // If the queue is full, the terminal hangs. Its user misses this line.
            Some(above_prompt) if self.is_editing.load(Ordering::Relaxed) => {
                let _ = above_prompt.try_send(line);
            }
            // The terminal may be gone, and the log must not panic then.
            _ => drop(writeln!(io::stderr(), "{line}")),
        }
    }
}

/// Reads and edits lines in a terminal.
pub struct Editor {
    reedline: Reedline,
    prompt: AtmPrompt,
    announcer: Announcer,
}

impl Editor {
    /// Makes an editor whose prompt shows the state of the session's ATM.
    pub fn new(session: Arc<Session>, colors: Colors) -> Self {
        let printer = ExternalPrinter::default();
        let announcer = Announcer { above_prompt: Some(printer.sender()), is_editing: Arc::default() };
        if io::stderr().is_terminal() {
            LOG.get_or_init(|| announcer.clone());
        }
        let reedline =
            Reedline::create().with_ansi_colors(colors == Colors::On).with_external_printer(printer);
        Self { reedline, prompt: AtmPrompt { session }, announcer }
    }

    /// Prints lines above the prompt.
    pub fn announcer(&self) -> Announcer {
        self.announcer.clone()
    }

    /// A function that redraws the prompt.
    pub fn redraw(&mut self) -> impl Fn() + Send + 'static {
        let signal = self.reedline.repaint_signal();
        move || signal.request_repaint()
    }

    /// Reads lines until Ctrl-D, or until `hang_up` becomes true. Ctrl-C clears the line, or says how to stop the ATM
    /// if the line is empty.
    pub fn read(self, typing: &Typing, hang_up: Arc<AtomicBool>) {
        let _type_ahead = TypeAhead::keep();
        let shown = ShownLine::default();
        let mut reedline =
            self.reedline.with_break_signal(hang_up.clone()).with_highlighter(Box::new(shown.clone()));

        while !hang_up.load(Ordering::Relaxed) {
            self.announcer.is_editing.store(true, Ordering::Relaxed);
            let read = reedline.read_line(&self.prompt);
            self.announcer.is_editing.store(false, Ordering::Relaxed);
            let line = match read {
                Ok(Signal::Success(line)) => line,
                Ok(Signal::CtrlC) => {
                    if !shown.has_text.load(Ordering::Relaxed) {
                        self.announcer.say(HOW_TO_STOP.to_owned());
                    }
                    continue;
                }
                Ok(_) => return,
                Err(error) => {
                    tracing::error!(%error, "cannot read the terminal");
                    return;
                }
            };

            if commands_in(&line).any(|command| command.parse() == Ok(Command::Status)) {
                for warning in warnings::take() {
                    self.announcer.say(warning);
                }
            }

            let line = if line.len() > MAX_LINE_BYTES { Err(CommandError::TooLong) } else { Ok(line) };
            let blank = line.as_ref().is_ok_and(|line| line.trim().is_empty());
            if !blank && !typing.pass(line) {
                return;
            }
        }
    }
}

/// Watches the line that the editor draws. The editor has already cleared its own copy when it reports Ctrl-C.
#[derive(Clone, Default)]
struct ShownLine {
    has_text: Arc<AtomicBool>,
}

impl Highlighter for ShownLine {
    fn highlight(&self, line: &str, cursor: usize) -> StyledText {
        self.has_text.store(!line.trim().is_empty(), Ordering::Relaxed);
        ExampleHighlighter::default().highlight(line, cursor)
    }
}

/// Keeps the keys that a person types while a command runs. Dropping it restores the terminal.
///
/// Otherwise the terminal turns each Enter into Ctrl-J meanwhile, and the editor drops all keys after the first Ctrl-J.
struct TypeAhead(Termios);

impl TypeAhead {
    fn keep() -> Option<Self> {
        let before = tcgetattr(io::stdin()).ok()?;
        let mut modes = before.clone();
        modes.input_modes -= InputModes::ICRNL;
        modes.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
        tcsetattr(io::stdin(), OptionalActions::Now, &modes).ok()?;
        Some(Self(before))
    }
}

impl Drop for TypeAhead {
    fn drop(&mut self) {
        // This fails only if the terminal is gone.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}

struct AtmPrompt {
    session: Arc<Session>,
}

impl Prompt for AtmPrompt {
    fn render_prompt_left(&self) -> Cow<'_, str> {
        self.session.view().prompt().into()
    }

    fn render_prompt_right(&self) -> Cow<'_, str> {
        "".into()
    }

    fn render_prompt_indicator(&self, _mode: PromptEditMode) -> Cow<'_, str> {
        "> ".into()
    }

    fn render_prompt_multiline_indicator(&self) -> Cow<'_, str> {
        ". ".into()
    }

    fn render_prompt_history_search_indicator(&self, search: PromptHistorySearch) -> Cow<'_, str> {
        let failing = match search.status {
            PromptHistorySearchStatus::Passing => "",
            PromptHistorySearchStatus::Failing => "not found: ",
        };
        format!(" ({failing}{}) ", search.term).into()
    }

    fn get_prompt_color(&self) -> Color {
        let view = self.session.view();
        let is_led = view.leader.is_some() && view.unreachable_leader.is_none();
        if view.majority && is_led { Color::Green } else { Color::Red }
    }
}
