module millrace.invalid/sdk

go 1.24
