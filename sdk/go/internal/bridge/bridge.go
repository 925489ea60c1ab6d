// Package bridge lets package tasks use a part of package hqueue that is not public.
package bridge

// NoKeyPrefix tells a broker that a job has no key.
const NoKeyPrefix = "hq-any-"

// StoreJobs is the function storeJobs of package hqueue, whose types cannot be imported here.
var StoreJobs any

// PutNamedMany is the function putNamedMany of package hqueue.
var PutNamedMany any

// CancelJob is the function cancelJob of package hqueue.
var CancelJob any

// CompareSchedule is the function compareSchedule of package hqueue.
var CompareSchedule any

// DeclareJobQueue is the function declareJobQueue of package hqueue.
var DeclareJobQueue any
