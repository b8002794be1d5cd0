module millrace.invalid/orders

go 1.19

require millrace.invalid/client v0.0.0

replace millrace.invalid/client => ../../../broker/clients/go
