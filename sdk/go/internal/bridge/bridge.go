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

// RetryJob is the function retryJob of package hqueue.
var RetryJob any

// AwaitJob is the function awaitJob of package hqueue.
var AwaitJob any

// CountJobs is the function countJobs of package hqueue.
var CountJobs any

// ListJobs is the function listJobs of package hqueue.
var ListJobs any

// SetPaused is the function setPaused of package hqueue.
var SetPaused any

// CompareSchedule is the function compareSchedule of package hqueue.
var CompareSchedule any

// DeclareJobQueue is the function declareJobQueue of package hqueue.
var DeclareJobQueue any
