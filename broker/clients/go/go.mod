module millrace.invalid/client

go 1.19
