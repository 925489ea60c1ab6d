module hqueue.invalid/sdk/go

go 1.25.0
