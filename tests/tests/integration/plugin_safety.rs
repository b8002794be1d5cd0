//! Plugins lose no events to full queues, large batches or late failures.
