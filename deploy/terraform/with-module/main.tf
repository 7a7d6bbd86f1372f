# Uses the module for a key in three Regions. One provider reaches all of them through one endpoint.
# docs/terraform.md shows how to run it.

provider "aws" {
  profile     = "us-east-1"
  max_retries = 3
}

variable "readers" {
  description = "Users that get a grant to decrypt reports."
  type        = set(string)
  default     = ["reports"]
}

data "aws_caller_identity" "this" {}

data "aws_partition" "this" {}

locals {
  iam = "arn:${data.aws_partition.this.partition}:iam::${data.aws_caller_identity.this.account_id}"
}

module "invoices" {
  source          = "../multi-region-key"
  primary_region  = "us-east-1"
  replica_regions = ["eu-west-1", "ap-southeast-1"]
  aliases         = ["invoices"]
  tags            = { team = "billing" }

  # This statement lets identity policies give access.
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Principal = { AWS = "${local.iam}:root" }, Action = "kms:*", Resource = "*" }]
  })

  grants = {
    for name in var.readers : name => {
      grantee_principal         = "${local.iam}:user/${name}"
      operations                = ["Decrypt"]
      encryption_context_subset = { purpose = "report" }
    }
  }
}

output "key_id" {
  value = module.invoices.key_id
}
