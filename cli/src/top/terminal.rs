//! Takes the terminal over, reads its keys, and gives it back.

use std::io::{self, IsTerminal};
use std::mem::ManuallyDrop;

use ratatui::crossterm::event::{self, Event, KeyCode, KeyModifiers};
use ratatui::{DefaultTerminal, Frame};
use rustix::process::{Signal, kill_current_process_group};
use tokio::sync::mpsc;

use super::lock_list::Scroll;
use crate::failure::Failure;

/// Checks that there is a terminal with a cursor.
///
/// # Errors
/// Names the commands for programs.
pub(super) fn check() -> Result<(), Failure> {
    if io::stdin().is_terminal() && io::stdout().is_terminal() && std::env::var_os("TERM").is_none_or(|name| name != "dumb") {
        return Ok(());
    }
    Err(Failure::usage(
        "`top` needs a terminal for its input and output: give `ssh` or `docker exec` the option -t. In a script, use \
         `bellwether locks --json`, and read the metrics from http://ADDRESS/metrics",
    ))
}

/// The alternate screen, in raw mode. Dropping it restores the terminal.
// Ratatui's own `drop` panics if the terminal has hung up.
pub(super) struct FullScreen(ManuallyDrop<DefaultTerminal>);

impl FullScreen {
    /// # Errors
    /// If the terminal refuses.
    pub(super) fn enter() -> Result<Self, Failure> {
        ratatui::try_init().map(|terminal| Self(ManuallyDrop::new(terminal))).map_err(|why| {
            let _ = ratatui::try_restore();
            Failure::system("cannot use the terminal", &why)
        })
    }

    /// # Errors
    /// If the terminal is gone.
    pub(super) fn draw(&mut self, draw: impl FnOnce(&mut Frame)) -> Result<(), Failure> {
        self.0.draw(draw).map(drop).map_err(|why| Failure::system("cannot write to the terminal", &why))
    }

    /// Does what Ctrl-Z does outside raw mode. Returns when the shell continues the program.
    ///
    /// # Errors
    /// As [`FullScreen::enter`].
    pub(super) fn suspend(self) -> Result<Self, Failure> {
        drop(self);
        kill_current_process_group(Signal::TSTP).map_err(|why| Failure::system("cannot suspend the program", &why))?;
        Self::enter()
    }
}

impl Drop for FullScreen {
    fn drop(&mut self) {
        // These fail only for a terminal that is gone.
        let _ = ratatui::try_restore();
        let _ = self.0.show_cursor();
    }
}

/// What the user asks for.
#[derive(Debug, Clone, Copy)]
pub(super) enum Input {
    Quit,
    Suspend,
    Scroll(Scroll),
    Resize,
}

/// Reads the terminal on a thread of its own. The channel closes when the terminal cannot be read any more.
///
/// # Errors
/// If the system refuses a thread.
pub(super) fn inputs() -> Result<mpsc::Receiver<Input>, Failure> {
    let (sender, inputs) = mpsc::channel(1);
    let read = move || {
        for input in std::iter::from_fn(|| event::read().ok()).filter_map(|event| input(&event)) {
            if sender.blocking_send(input).is_err() {
                break;
            }
        }
    };
    let started = std::thread::Builder::new().name("bellwether-keys".to_owned()).spawn(read);
    started.map(|_| inputs).map_err(|why| Failure::system("cannot start a thread", &why))
}

fn input(event: &Event) -> Option<Input> {
    let Event::Key(key) = event else { return event.is_resize().then_some(Input::Resize) };
    Some(match (key.code, key.modifiers.contains(KeyModifiers::CONTROL)) {
        (KeyCode::Char('q') | KeyCode::Esc, _) | (KeyCode::Char('c'), true) => Input::Quit,
        (KeyCode::Char('z'), true) => Input::Suspend,
        (KeyCode::Up | KeyCode::Char('k'), false) => Input::Scroll(Scroll::Up),
        (KeyCode::Down | KeyCode::Char('j'), false) => Input::Scroll(Scroll::Down),
        (KeyCode::PageUp, _) => Input::Scroll(Scroll::PageUp),
        (KeyCode::PageDown, _) => Input::Scroll(Scroll::PageDown),
        (KeyCode::Home, _) => Input::Scroll(Scroll::Start),
        (KeyCode::End, _) => Input::Scroll(Scroll::End),
        _ => return None,
    })
}
