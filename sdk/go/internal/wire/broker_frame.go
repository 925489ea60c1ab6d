package wire

// An Attached is a TAttached.
type Attached struct {
	Address     string
	Owners      []string
	HeartbeatMs int
	QueueID     string
	Warnings    []string
	Connections int
}

func (d *decoder) attached() (value Attached) {
	d.fields(func(id int) {
		switch id {
		case AttachedAddress:
			value.Address = d.string()
		case AttachedOwners:
			value.Owners = list(d, (*decoder).string)
		case AttachedHeartbeatMs:
			value.HeartbeatMs = d.i32()
		case AttachedQueueID:
			value.QueueID = d.string()
		case AttachedWarnings:
			value.Warnings = list(d, (*decoder).string)
		case AttachedConnections:
			value.Connections = d.i32()
		}
	})
	return value
}

// DecodeAttached decodes the result of attach.
func DecodeAttached(reply Reply) (Attached, error) { return result(reply, (*decoder).attached) }

// A Push is a TPush.
type Push struct {
	ID            int64
	Partition     int
	Attempt       int
	Ordering      string
	Messages      []Message
	IsLastAttempt bool
	// Epoch is zero unless the broker wants the results to be remembered.
	Epoch      int64
	MayHaveRun bool
}

func (d *decoder) push() (value Push) {
	value.MayHaveRun = true
	d.fields(func(id int) {
		switch id {
		case PushPushID:
			value.ID = d.i64()
		case PushPartitionID:
			value.Partition = d.i16()
		case PushAttempt:
			value.Attempt = d.i32()
		case PushOrdering:
			value.Ordering = d.string()
		case PushMessages:
			value.Messages = list(d, (*decoder).message)
		case PushLastAttempt:
			value.IsLastAttempt = d.bool()
		case PushEpoch:
			value.Epoch = d.i64()
		case PushMayHaveRun:
			value.MayHaveRun = d.bool()
		}
	})
	return value
}

// A SkippedJob is a TSkippedJob.
type SkippedJob struct {
	Message   Message
	Partition int
	Attempt   int
	Reason    string
	Trace     string
}

func (d *decoder) skippedJob() (value SkippedJob) {
	readMessage := func(id int) {
		switch id {
		case MessageID:
			value.Message.ID = d.id()
		case MessagePartitionID:
			value.Partition = d.i16()
		case MessageTopic:
			value.Message.Topic = d.string()
		}
	}
	d.fields(func(id int) {
		switch id {
		case SkippedJobMessage:
			d.fields(readMessage)
		case SkippedJobAttempt:
			value.Attempt = d.i32()
		case SkippedJobReason:
			value.Reason = d.string()
		case SkippedJobTrace:
			value.Trace = d.string()
		}
	})
	return value
}

// A BrokerFrame is a TBrokerFrame. Owners is nil if they have not changed.
type BrokerFrame struct {
	Pushes      []Push
	Cancelled   []int64
	Owners      []string
	Error       *BrokerError
	Connections int
	Moved       []int64
	Skipped     []SkippedJob
}

func (d *decoder) brokerFrame() (value BrokerFrame) {
	d.fields(func(id int) {
		switch id {
		case BrokerFramePushes:
			value.Pushes = list(d, (*decoder).push)
		case BrokerFrameCancelled:
			value.Cancelled = list(d, (*decoder).i64)
		case BrokerFrameOwners:
			value.Owners = list(d, (*decoder).string)
		case BrokerFrameError:
			value.Error = d.brokerError()
		case BrokerFrameConnections:
			value.Connections = d.i32()
		case BrokerFrameSkipped:
			value.Skipped = list(d, (*decoder).skippedJob)
		case BrokerFrameMoved:
			value.Moved = list(d, (*decoder).i64)
		}
	})
	return value
}

// DecodeBrokerFrame decodes a frame of a stream.
func DecodeBrokerFrame(frame []byte) (BrokerFrame, error) {
	return result(Reply{newDecoder(frame)}, (*decoder).brokerFrame)
}
