# A standard topic. Its own account may publish and subscribe, and nobody may publish without TLS.

resource "aws_sns_topic" "orders" {
  name              = "orders"
  display_name      = "Orders"
  signature_version = 2
  tags              = { team = "shop" }

  delivery_policy = jsonencode({
    http = {
      defaultHealthyRetryPolicy = {
        minDelayTarget     = 10
        maxDelayTarget     = 60
        numRetries         = 5
        numMaxDelayRetries = 0
        numNoDelayRetries  = 0
        numMinDelayRetries = 0
        backoffFunction    = "linear"
      }
      disableSubscriptionOverrides = false
    }
  })
}

data "aws_iam_policy_document" "orders" {
  statement {
    sid       = "OwnAccount"
    actions   = ["sns:Publish", "sns:Subscribe"]
    resources = [aws_sns_topic.orders.arn]

    principals {
      type        = "AWS"
      identifiers = ["arn:aws:iam::${data.aws_caller_identity.current.account_id}:root"]
    }
  }

  statement {
    sid       = "TlsOnly"
    effect    = "Deny"
    actions   = ["sns:Publish"]
    resources = [aws_sns_topic.orders.arn]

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

resource "aws_sns_topic_policy" "orders" {
  arn    = aws_sns_topic.orders.arn
  policy = data.aws_iam_policy_document.orders.json
}

resource "aws_sns_topic_subscription" "shipping" {
  topic_arn            = aws_sns_topic.orders.arn
  protocol             = "sqs"
  endpoint             = aws_sqs_queue.shipping.arn
  raw_message_delivery = true
  redrive_policy       = jsonencode({ deadLetterTargetArn = aws_sqs_queue.undelivered.arn })
  filter_policy_scope  = "MessageBody"

  filter_policy = jsonencode({
    status = ["paid"]
    total  = [{ numeric = [">", 0] }]
  })
}

resource "aws_sns_topic_subscription" "webhook" {
  count = var.webhook_url == null ? 0 : 1

  topic_arn              = aws_sns_topic.orders.arn
  protocol               = split(":", var.webhook_url)[0]
  endpoint               = var.webhook_url
  endpoint_auto_confirms = true
  filter_policy_scope    = "MessageAttributes"
  filter_policy          = jsonencode({ country = ["de", { prefix = "u" }] })
  redrive_policy         = jsonencode({ deadLetterTargetArn = aws_sqs_queue.undelivered.arn })

  delivery_policy = jsonencode({
    healthyRetryPolicy = { minDelayTarget = 5, maxDelayTarget = 20, numRetries = 5 }
    throttlePolicy     = { maxReceivesPerSecond = 10 }
  })
}

# A FIFO topic that leads to the FIFO queue.

resource "aws_sns_topic" "payments" {
  name                        = "payments.fifo"
  fifo_topic                  = true
  content_based_deduplication = true
}

resource "aws_sns_topic_subscription" "ledger" {
  topic_arn     = aws_sns_topic.payments.arn
  protocol      = "sqs"
  endpoint      = aws_sqs_queue.ledger.arn
  filter_policy = jsonencode({ currency = [{ anything-but = ["XTS"] }] })
}
