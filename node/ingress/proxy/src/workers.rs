//! One thread for each core, and values of which each thread has its own.

use parking_lot::{Mutex, MutexGuard};
use std::cell::Cell;
use std::io;
use std::sync::LazyLock;
use tokio::runtime::{Builder, Handle, Runtime};

const THREADS_MAX: usize = 16;

static COUNT: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, |cores| cores.get().min(THREADS_MAX)));

thread_local!(static INDEX: Cell<usize> = const { Cell::new(0) });

pub fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

pub fn start() -> io::Result<Vec<Handle>> {
    let start = |index| {
        let runtime = runtime()?;
        let handle = runtime.handle().clone();
        std::thread::Builder::new()
            .name(format!("worker-{index}"))
            .spawn(move || {
                INDEX.set(index);
                runtime.block_on(std::future::pending::<()>());
            })?;
        Ok(handle)
    };
    (0..*COUNT).map(start).collect()
}

pub struct PerWorker<T>(Box<[CacheLine<T>]>);

#[repr(align(64))]
struct CacheLine<T>(Mutex<T>);

impl<T: Default> Default for PerWorker<T> {
    fn default() -> Self {
        Self((0..*COUNT).map(|_| CacheLine(Mutex::default())).collect())
    }
}

impl<T> PerWorker<T> {
    pub fn own(&self) -> MutexGuard<'_, T> {
        self.0[INDEX.get()].0.lock()
    }

    pub fn all(&self) -> impl Iterator<Item = MutexGuard<'_, T>> {
        self.0.iter().map(|line| line.0.lock())
    }
}
