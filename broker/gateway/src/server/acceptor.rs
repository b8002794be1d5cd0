//! Accepts connections on a dedicated thread.
//!
//! The request threads would accept a connection only after finishing their current work. A burst
//! of connections would then overflow the listen backlog, and the dropped clients would retry only
//! a second later. A dedicated thread keeps the backlog short.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::server::starting::Listener;

/// The length of the listen backlog. The kernel caps it at `net.core.somaxconn`, 4096 by default.
const BACKLOG: u32 = 65_535;

/// The delay after a failed `accept`. The usual cause is a lack of file descriptors, so an
/// immediate retry would spin.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

const STACK_BYTES: usize = 256 * 1024;

/// Listens on `address`, with a backlog that is large enough for bursts of connections.
///
/// # Errors
/// Fails if the address is in use, or does not belong to this machine.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// The thread that accepts connections.
pub(crate) struct Acceptor {
    listener: Arc<std::net::TcpListener>,
    slots: Arc<Semaphore>,
    thread: JoinHandle<()>,
}

impl Acceptor {
    /// Starts the thread. It calls `serve` for each connection, in the context of the current
    /// runtime, and stops accepting while `connections_max` permits are held.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub(crate) fn start(
        Listener { socket, waiting }: Listener,
        connections_max: usize,
        serve: impl Fn(TcpStream, OwnedSemaphorePermit) + Send + 'static,
    ) -> io::Result<Self> {
        let listener = socket.into_std()?;
        listener.set_nonblocking(false)?;
        let listener = Arc::new(listener);
        let slots = Arc::new(Semaphore::new(connections_max));

        for stream in waiting {
            if let (Ok(stream), Ok(permit)) =
                (stream.into_std(), Arc::clone(&slots).try_acquire_owned())
            {
                serve(stream, permit);
            }
        }

        let thread_listener = Arc::clone(&listener);
        let thread_slots = Arc::clone(&slots);
        let runtime = Handle::current();
        let thread = thread::Builder::new()
            .name("accept".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || accept(&thread_listener, &thread_slots, &runtime, &serve))?;
        Ok(Self {
            listener,
            slots,
            thread,
        })
    }

    /// Closes the listening socket, and joins the thread.
    pub(crate) fn stop(self) {
        self.slots.close();
        if let Err(error) = millrace_platform::interrupt_accept(&self.listener) {
            tracing::debug!(%error, "the listening socket was already closed");
        }
        if self.thread.join().is_err() {
            tracing::error!("the acceptor thread panicked");
        }
    }
}

/// Accepts a connection for each permit of `slots`, until that semaphore is closed.
fn accept(
    listener: &std::net::TcpListener,
    slots: &Arc<Semaphore>,
    runtime: &Handle,
    serve: &impl Fn(TcpStream, OwnedSemaphorePermit),
) {
    let _context = runtime.enter();
    while let Ok(permit) = runtime.block_on(Arc::clone(slots).acquire_owned()) {
        match listener.accept() {
            Ok((stream, _)) => serve(stream, permit),
            Err(_) if slots.is_closed() => return,
            Err(error) => {
                tracing::warn!(%error, "a connection could not be accepted");
                thread::sleep(ACCEPT_RETRY_DELAY);
            }
        }
    }
}
