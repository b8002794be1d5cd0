//! SQS: queues and their messages (`broker/docs/migrate/sqs.md`).
//!
//! An SQS queue is a native queue of the same name. Attributes without a native equivalent are
//! stored in labels, so that clients read back what they set. Error codes and messages follow those
//! of SQS.

mod attributes;
mod batch;
mod label;
mod permissions;
mod policy;
mod queues;
mod receive;
mod redrives;
mod send;
mod settle;
mod strict;
mod tags;

use crate::action::table;
use crate::aws::action::Action;

pub(crate) const ACTIONS: &[Action] = table! { "sqs":
    "AddPermission" => permissions::add,
    "CancelMessageMoveTask" => redrives::cancel,
    "ChangeMessageVisibility" => settle::extend,
    "ChangeMessageVisibilityBatch" => settle::extend_batch,
    "CreateQueue" => queues::create,
    "DeleteMessage" => settle::delete,
    "DeleteMessageBatch" => settle::delete_batch,
    "DeleteQueue" => queues::delete,
    "GetQueueAttributes" => queues::get_attributes,
    "GetQueueUrl" => queues::get_url,
    "ListDeadLetterSourceQueues" => queues::sources,
    "ListMessageMoveTasks" => redrives::list,
    "ListQueues" => queues::list,
    "ListQueueTags" => tags::list,
    "PurgeQueue" => queues::purge,
    "ReceiveMessage" => receive::receive,
    "RemovePermission" => permissions::remove,
    "SendMessage" => send::send,
    "SendMessageBatch" => send::send_batch,
    "SetQueueAttributes" => queues::set_attributes,
    "StartMessageMoveTask" => redrives::start,
    "TagQueue" => tags::add,
    "UntagQueue" => tags::remove,
};
