module hqueue-conformance

go 1.27

require hqueue.invalid/sdk/go v0.0.0

replace hqueue.invalid/sdk/go => ../../go
