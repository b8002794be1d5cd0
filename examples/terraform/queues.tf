# A standard queue. Its dead-letter queue accepts this queue alone as a source.

resource "aws_sqs_queue" "shipping" {
  name                       = "shipping"
  delay_seconds              = 1
  max_message_size           = 65536
  message_retention_seconds  = 86400
  receive_wait_time_seconds  = 10
  visibility_timeout_seconds = 60
  sqs_managed_sse_enabled    = true
  tags                       = { team = "logistics", tier = "gold" }

  redrive_policy = jsonencode({
    deadLetterTargetArn = aws_sqs_queue.shipping_dead.arn
    maxReceiveCount     = 5
  })
}

resource "aws_sqs_queue" "shipping_dead" {
  name                      = "shipping-dead"
  message_retention_seconds = 1209600
}

resource "aws_sqs_queue_redrive_allow_policy" "shipping_dead" {
  queue_url = aws_sqs_queue.shipping_dead.url

  redrive_allow_policy = jsonencode({
    redrivePermission = "byQueue"
    sourceQueueArns   = [aws_sqs_queue.shipping.arn]
  })
}

# The topic may send to the queue, and nobody may use it without TLS.

data "aws_iam_policy_document" "shipping" {
  statement {
    sid       = "FromOrders"
    actions   = ["sqs:SendMessage"]
    resources = [aws_sqs_queue.shipping.arn]

    principals {
      type        = "Service"
      identifiers = ["sns.amazonaws.com"]
    }

    condition {
      test     = "ArnEquals"
      variable = "aws:SourceArn"
      values   = [aws_sns_topic.orders.arn]
    }
  }

  statement {
    sid       = "TlsOnly"
    effect    = "Deny"
    actions   = ["sqs:*"]
    resources = [aws_sqs_queue.shipping.arn]

    principals {
      type        = "*"
      identifiers = ["*"]
    }

    condition {
      test     = "Bool"
      variable = "aws:SecureTransport"
      values   = ["false"]
    }
  }
}

resource "aws_sqs_queue_policy" "shipping" {
  queue_url = aws_sqs_queue.shipping.url
  policy    = data.aws_iam_policy_document.shipping.json
}

# A FIFO queue, whose dead-letter queue must be FIFO too.

resource "aws_sqs_queue" "ledger" {
  name                        = "ledger.fifo"
  fifo_queue                  = true
  content_based_deduplication = true
  deduplication_scope         = "messageGroup"
  fifo_throughput_limit       = "perMessageGroupId"
}

resource "aws_sqs_queue" "ledger_dead" {
  name                 = "ledger-dead.fifo"
  fifo_queue           = true
  redrive_allow_policy = jsonencode({ redrivePermission = "allowAll" })
}

resource "aws_sqs_queue_redrive_policy" "ledger" {
  queue_url = aws_sqs_queue.ledger.url

  redrive_policy = jsonencode({
    deadLetterTargetArn = aws_sqs_queue.ledger_dead.arn
    maxReceiveCount     = 3
  })
}

# Takes what subscriptions cannot deliver. The broker stores the KMS settings, and encrypts nothing.

resource "aws_sqs_queue" "undelivered" {
  name                              = "undelivered"
  kms_master_key_id                 = "alias/aws/sqs"
  kms_data_key_reuse_period_seconds = 600
}
