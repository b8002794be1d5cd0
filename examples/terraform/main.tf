# The AWS provider, pointed at a broker. It reads AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.

terraform {
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = "~> 6.46"
    }
  }
}

variable "endpoint" {
  description = "Address of the broker. It must be https: the policies below refuse plain HTTP."
  type        = string
  default     = "https://localhost:7440"
}

variable "webhook_url" {
  description = "An HTTP endpoint that confirms SNS subscriptions. Without it, none is subscribed."
  type        = string
  default     = null
}

provider "aws" {
  region                  = "us-east-1"
  skip_metadata_api_check = true

  endpoints {
    sns = var.endpoint
    sqs = var.endpoint
    sts = var.endpoint
  }

  default_tags {
    tags = { managed-by = "terraform" }
  }
}

data "aws_caller_identity" "current" {}

output "orders_topic_arn" {
  value = aws_sns_topic.orders.arn
}

output "shipping_queue_url" {
  value = aws_sqs_queue.shipping.url
}
