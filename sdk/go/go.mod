module hqueue.invalid/sdk/go

go 1.27
