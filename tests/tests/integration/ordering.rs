//! FIFO order holds across groups and moves.
