# Overrides examples/terraform: every attribute that can change in place gets another value.

resource "aws_sqs_queue" "shipping" {
  delay_seconds              = 5
  max_message_size           = 1048576
  message_retention_seconds  = 3600
  receive_wait_time_seconds  = 20
  visibility_timeout_seconds = 0
  sqs_managed_sse_enabled    = false
  tags                       = { team = "warehouse", "cost center" = "" }

  redrive_policy = jsonencode({
    deadLetterTargetArn = aws_sqs_queue.undelivered.arn
    maxReceiveCount     = 1000
  })
}

resource "aws_sqs_queue_redrive_allow_policy" "shipping_dead" {
  redrive_allow_policy = jsonencode({ redrivePermission = "denyAll" })
}

resource "aws_sqs_queue_policy" "shipping" {
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Principal = "*"
      Action    = ["sqs:SendMessage", "sqs:GetQueueUrl"]
      Resource  = aws_sqs_queue.shipping.arn
      Condition = { ArnLike = { "aws:SourceArn" = aws_sns_topic.orders.arn } }
    }]
  })
}

resource "aws_sqs_queue" "ledger" {
  content_based_deduplication = false
  deduplication_scope         = "queue"
  fifo_throughput_limit       = "perQueue"
}

resource "aws_sqs_queue" "ledger_dead" {
  redrive_allow_policy = jsonencode({
    redrivePermission = "byQueue"
    sourceQueueArns   = [aws_sqs_queue.ledger.arn]
  })
}

resource "aws_sqs_queue_redrive_policy" "ledger" {
  redrive_policy = jsonencode({
    deadLetterTargetArn = aws_sqs_queue.ledger_dead.arn
    maxReceiveCount     = 1
  })
}

resource "aws_sqs_queue" "undelivered" {
  kms_master_key_id                 = "alias/other"
  kms_data_key_reuse_period_seconds = 300
}

resource "aws_sns_topic" "orders" {
  display_name                     = "Bestellungen"
  signature_version                = 1
  kms_master_key_id                = "alias/aws/sns"
  tracing_config                   = "Active"
  sqs_success_feedback_sample_rate = 50
  tags                             = { owner = "sales" }

  delivery_policy = jsonencode({
    http = {
      defaultHealthyRetryPolicy    = { minDelayTarget = 1, maxDelayTarget = 30, numRetries = 2 }
      defaultThrottlePolicy        = { maxReceivesPerSecond = 5 }
      disableSubscriptionOverrides = false
    }
  })
}

resource "aws_sns_topic_policy" "orders" {
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Principal = { Service = "events.amazonaws.com" }
      Action    = "SNS:Publish"
      Resource  = aws_sns_topic.orders.arn
    }]
  })
}

resource "aws_sns_topic_subscription" "shipping" {
  raw_message_delivery = false
  redrive_policy       = jsonencode({ deadLetterTargetArn = aws_sqs_queue.shipping_dead.arn })
  filter_policy_scope  = "MessageAttributes"
  filter_policy        = jsonencode({ status = [{ exists = true }] })
}

resource "aws_sns_topic_subscription" "webhook" {
  raw_message_delivery = true
  filter_policy_scope  = "MessageBody"
  filter_policy        = jsonencode({ customer = { country = ["de"] } })

  delivery_policy = jsonencode({
    healthyRetryPolicy = {
      minDelayTarget     = 1
      maxDelayTarget     = 60
      numRetries         = 10
      numMaxDelayRetries = null
      backoffFunction    = "exponential"
    }
    requestPolicy = { headerContentType = "application/json" }
  })
}

resource "aws_sns_topic" "payments" {
  content_based_deduplication = false
  fifo_throughput_scope       = "MessageGroup"
  archive_policy              = jsonencode({ MessageRetentionPeriod = "30" })
}

resource "aws_sns_topic_subscription" "ledger" {
  raw_message_delivery = true
  redrive_policy       = jsonencode({ deadLetterTargetArn = aws_sqs_queue.ledger_dead.arn })
}
