//! Accepts connections, on a thread of its own.
//!
//! The threads that serve requests would accept a connection only after finishing their current
//! work. In a burst of connections the listen backlog would overflow, the kernel drops further
//! ones, and the clients try again a second later. One thread that does nothing else keeps the
//! queue short; it sleeps while nobody comes.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::net::{Shutdown, shutdown};
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::server::starting::Listener;

/// Length of the listen backlog. The kernel makes it shorter where `net.core.somaxconn` is less,
/// which is 4096 by default.
const BACKLOG: u32 = 65_535;

/// How long to wait after the operating system refused a connection: it has run out of file
/// descriptors, and asking again at once would only burn a core.
const REFUSED_PAUSE: Duration = Duration::from_millis(50);

/// Room for the stack of the thread, in bytes.
const STACK_BYTES: usize = 256 * 1024;

/// Listens on `address` with a queue that holds a storm of clients.
///
/// # Errors
/// When the address is taken, or is none of this machine.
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
    room: Arc<Semaphore>,
    thread: JoinHandle<()>,
}

impl Acceptor {
    /// Gives `serve` each client of `listener`, in the context of this runtime, as long as there is
    /// room for so many.
    ///
    /// # Errors
    /// When the operating system refuses the thread.
    pub(crate) fn start(
        Listener { socket, waiting }: Listener,
        connections_max: usize,
        serve: impl Fn(TcpStream, OwnedSemaphorePermit) + Send + 'static,
    ) -> io::Result<Self> {
        let listener = socket.into_std()?;
        listener.set_nonblocking(false)?;
        let listener = Arc::new(listener);
        let room = Arc::new(Semaphore::new(connections_max));
        for stream in waiting {
            if let (Ok(stream), Ok(permit)) =
                (stream.into_std(), Arc::clone(&room).try_acquire_owned())
            {
                serve(stream, permit);
            }
        }
        let (own, places, runtime) = (Arc::clone(&listener), Arc::clone(&room), Handle::current());
        let thread = thread::Builder::new()
            .name("accept".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || accept(&own, &places, &runtime, &serve))?;
        Ok(Self {
            listener,
            room,
            thread,
        })
    }

    /// Takes no more clients; those who come are refused from now on.
    pub(crate) fn stop(self) {
        self.room.close();
        // Wakes the thread, whose call fails.
        if let Err(error) = shutdown(&*self.listener, Shutdown::Both) {
            tracing::debug!(%error, "the listening socket was already closed");
        }
        if self.thread.join().is_err() {
            tracing::error!("the acceptor thread panicked");
        }
    }
}

/// Accepts a connection for each permit of `room`, until that semaphore is closed.
fn accept(
    listener: &std::net::TcpListener,
    room: &Arc<Semaphore>,
    runtime: &Handle,
    serve: &impl Fn(TcpStream, OwnedSemaphorePermit),
) {
    let _context = runtime.enter();
    while let Ok(permit) = runtime.block_on(Arc::clone(room).acquire_owned()) {
        match listener.accept() {
            Ok((stream, _)) => serve(stream, permit),
            Err(_) if room.is_closed() => return,
            Err(error) => {
                tracing::warn!(%error, "a connection could not be accepted");
                thread::sleep(REFUSED_PAUSE);
            }
        }
    }
}
