//! Follows the stack and the waits of one instance.
//!
//! Reading a stack is slow, so it is read only when it is needed. A guest that is stopped is always inside a call of the host, if
//! only to yield. Wasmtime lets that call return before it unwinds the guest, and the hook for that return still sees the stack.

use std::collections::BTreeMap;
use std::sync::Arc;

use bellwether::Error;
use bellwether::guest::observer::{Awaited, Observer};
use bellwether::runtime::Host;
use parking_lot::Mutex;
use wasmtime::{AsContext as _, CallHook, Store, StoreContext, WasmBacktrace};

use super::{Debugger, MAX_NOTES, Note, texts};

/// Dropping it gives its notes to the debugger.
#[derive(Debug)]
pub(super) struct Instance {
    debugger: Arc<Debugger>,
    is_interpreted: bool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    is_yielding: bool,
    is_stopped: bool,
    /// The stack at the stop. An asynchronous guest has none while it waits.
    stack: Option<WasmBacktrace>,
    /// A refusal that the guest is about to get.
    refusal: Option<String>,
    /// The same for each call into the guest that has not returned. The host calls the guest's allocator to pass an error, and that
    /// can call the host again, as at the end of an epoch.
    outer_refusals: Vec<Option<String>>,
    /// By their number. A wait of an asynchronous guest has the stack with which it began.
    waits: BTreeMap<u64, (Awaited, Option<WasmBacktrace>)>,
    last_wait: u64,
}

impl Instance {
    pub(super) fn attach(debugger: Arc<Debugger>, store: &mut Store<Host>, is_interpreted: bool) -> Arc<Self> {
        let instance = Arc::new(Self { debugger, is_interpreted, state: Mutex::default() });
        let hooked = Arc::clone(&instance);
        store.call_hook(move |store, hook| {
            match hook {
                CallHook::ReturningFromHost => hooked.returning(&store.as_context()),
                CallHook::CallingWasm => hooked.enter_guest(),
                CallHook::ReturningFromWasm => hooked.leave_guest(),
                // The refusal came while an asynchronous guest waited, so its next stack says nothing about it.
                CallHook::CallingHost => hooked.report_refusal(|| None),
            }
            Ok(())
        });
        instance
    }

    fn enter_guest(&self) {
        let state = &mut *self.state.lock();
        state.outer_refusals.push(state.refusal.take());
    }

    fn leave_guest(&self) {
        self.report_refusal(|| None);
        let state = &mut *self.state.lock();
        state.refusal = state.outer_refusals.pop().flatten();
    }

    fn returning(&self, store: &StoreContext<'_, Host>) {
        let capture = || (!self.is_interpreted).then(|| WasmBacktrace::capture(store));
        self.report_refusal(capture);
        let state = &mut *self.state.lock();
        if state.is_stopped {
            state.stack = state.stack.take().or_else(capture);
        } else {
            state.is_yielding = false;
        }
        let is_shown = state.waits.len() <= MAX_NOTES;
        if let Some((_, stack @ None)) = state.waits.get_mut(&state.last_wait).filter(|_| is_shown) {
            *stack = capture();
        }
    }

    fn report_refusal(&self, stack: impl FnOnce() -> Option<WasmBacktrace>) {
        if let Some(note) = self.state.lock().refusal.take() {
            self.debugger.note_refusal(&Note::new(note, stack().as_ref()));
        }
    }
}

impl Observer for Instance {
    fn error(&self, error: &Error) {
        self.report_refusal(|| None);
        self.state.lock().refusal = self.debugger.refusal(error);
    }

    fn memory_refused(&self, setting: &str) {
        self.debugger.memory_refused(setting);
    }

    fn epoch(&self, store: StoreContext<'_, Host>) {
        self.state.lock().is_yielding = true;
        self.debugger.epoch(store);
    }

    fn suspended(&self, is_computing: bool) {
        self.state.lock().is_yielding = is_computing;
    }

    fn wait(self: Arc<Self>, describe: &mut dyn FnMut() -> Awaited) -> Option<Box<dyn Send>> {
        let state = &mut *self.state.lock();
        state.last_wait += 1;
        state.waits.insert(state.last_wait, (describe(), None));
        Some(Box::new(OpenWait { instance: Arc::clone(&self), number: state.last_wait }))
    }

    fn interrupted(&self) {
        self.state.lock().is_stopped = true;
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        self.report_refusal(|| None);
        let State { is_stopped: true, is_yielding, stack, waits, .. } = self.state.get_mut() else { return };
        let note = |doing: &str, stack: &Option<WasmBacktrace>| {
            let hidden = if self.is_interpreted { texts::HIDDEN_LINE } else { "" };
            let note = Note::new(format!("the guest was {doing}{hidden}"), stack.as_ref());
            self.debugger.note_stop(&Note { was_computing: *is_yielding, ..note });
        };
        if *is_yielding {
            note("computing", stack);
        } else if waits.is_empty() {
            note("waiting for the host: in a sleep, a request, or one of many short calls in a loop", stack);
        } else {
            waits.values().take(MAX_NOTES).for_each(|(awaited, stack)| note(&texts::wait(awaited), stack));
        }
    }
}

struct OpenWait {
    instance: Arc<Instance>,
    number: u64,
}

impl Drop for OpenWait {
    fn drop(&mut self) {
        let mut state = self.instance.state.lock();
        if !state.is_stopped {
            state.waits.remove(&self.number);
        }
    }
}
