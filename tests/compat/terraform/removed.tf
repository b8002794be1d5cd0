# Overrides examples/terraform: optional attributes and all policy resources are removed.

resource "aws_sqs_queue" "shipping" {
  delay_seconds              = null
  max_message_size           = null
  message_retention_seconds  = null
  receive_wait_time_seconds  = null
  visibility_timeout_seconds = null
  sqs_managed_sse_enabled    = null
  tags                       = null
  # The provider leaves a policy alone that is null.
  redrive_policy = ""
}

resource "aws_sqs_queue_redrive_allow_policy" "shipping_dead" {
  count = 0
}

resource "aws_sqs_queue_policy" "shipping" {
  count = 0
}

resource "aws_sqs_queue" "ledger" {
  content_based_deduplication = null
  deduplication_scope         = null
  fifo_throughput_limit       = null
}

resource "aws_sqs_queue" "ledger_dead" {
  redrive_allow_policy = ""
}

resource "aws_sqs_queue_redrive_policy" "ledger" {
  count = 0
}

resource "aws_sqs_queue" "undelivered" {
  kms_master_key_id                 = null
  kms_data_key_reuse_period_seconds = null
}

resource "aws_sns_topic" "orders" {
  display_name      = null
  signature_version = null
  delivery_policy   = null
  tags              = null
}

resource "aws_sns_topic_policy" "orders" {
  count = 0
}

resource "aws_sns_topic_subscription" "shipping" {
  raw_message_delivery = null
  redrive_policy       = null
  filter_policy_scope  = null
  filter_policy        = null
}

resource "aws_sns_topic_subscription" "webhook" {
  filter_policy_scope = null
  filter_policy       = null
  redrive_policy      = null
  delivery_policy     = null
}

resource "aws_sns_topic" "payments" {
  content_based_deduplication = null
}

resource "aws_sns_topic_subscription" "ledger" {
  filter_policy = null
}
