module hqueue-compat

go 1.25.0

require hqueue.invalid/sdk/go v0.0.0

replace hqueue.invalid/sdk/go => ../../../sdk/go
