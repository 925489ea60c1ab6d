package wire

// A Published is a TPublishResult.
type Published struct {
	Partition   int
	IDs         []ID
	Duplicate   bool
	Handle      string
	DeliverAtMs int64
	Replaced    bool
}

func (d *decoder) published() (value Published) {
	d.fields(func(id int) {
		switch id {
		case PublishResultPartitionID:
			value.Partition = d.i16()
		case PublishResultIDs:
			value.IDs = list(d, (*decoder).id)
		case PublishResultDuplicate:
			value.Duplicate = d.bool()
		case PublishResultHandle:
			value.Handle = d.string()
		case PublishResultDeliverAtMs:
			value.DeliverAtMs = d.i64()
		case PublishResultReplaced:
			value.Replaced = d.bool()
		}
	})
	return value
}

// DecodePublished decodes the result of publish and publishNamed.
func DecodePublished(reply Reply) (Published, error) { return result(reply, (*decoder).published) }

// An Outcome is a TPublishOutcome.
type Outcome struct {
	Result Published
	Error  *BrokerError
}

func (d *decoder) outcome() (value Outcome) {
	d.fields(func(id int) {
		switch id {
		case PublishOutcomeResult:
			value.Result = d.published()
		case PublishOutcomeError:
			value.Error = d.brokerError()
		}
	})
	return value
}

// DecodeOutcomes decodes the result of publishMany.
func DecodeOutcomes(reply Reply) ([]Outcome, error) { return results(reply, (*decoder).outcome) }

// An Identity is a TIdentity.
type Identity struct {
	ClusterID      string
	QueueCreatedMs int64
}

func (d *decoder) identity() (value Identity) {
	d.fields(func(id int) {
		switch id {
		case IdentityClusterID:
			value.ClusterID = d.string()
		case IdentityQueueCreatedMs:
			value.QueueCreatedMs = d.i64()
		}
	})
	return value
}

// DecodeIdentity decodes the result of identify.
func DecodeIdentity(reply Reply) (Identity, error) { return result(reply, (*decoder).identity) }

// A ScanReport is a TScanReport.
type ScanReport struct {
	Expired int64
	Damaged int64
}

func (d *decoder) scanReport() (value ScanReport) {
	d.fields(func(id int) {
		switch id {
		case ScanReportExpired:
			value.Expired = d.i64()
		case ScanReportDamaged:
			value.Damaged = d.i64()
		}
	})
	return value
}

// DecodeScanReport decodes the result of messageScannerReport.
func DecodeScanReport(reply Reply) (ScanReport, error) { return result(reply, (*decoder).scanReport) }

// A Schedule is a TDelayedPut that repeats.
type Schedule struct {
	Handle      string
	DeliverAtMs int64
	Topic       string
	Name        string
	Key         string
	Cron        string
	TimeZone    string
	EveryMs     int64
}

func (d *decoder) schedule() (value Schedule) {
	d.fields(func(id int) {
		switch id {
		case DelayedPutHandle:
			value.Handle = d.string()
		case DelayedPutDeliverAtMs:
			value.DeliverAtMs = d.i64()
		case DelayedPutTopic:
			value.Topic = d.string()
		case DelayedPutName:
			value.Name = d.string()
		case DelayedPutKey:
			value.Key = d.string()
		case DelayedPutCron:
			value.Cron = d.string()
		case DelayedPutTimeZone:
			value.TimeZone = d.string()
		case DelayedPutEveryMs:
			value.EveryMs = d.i64()
		}
	})
	return value
}

// DecodeSchedules decodes the result of listSchedules.
func DecodeSchedules(reply Reply) ([]Schedule, error) { return results(reply, (*decoder).schedule) }

// A Standing is a TMessageStanding.
type Standing struct {
	Subscriber string
	State      string
	Reason     string
	Text       string
	Attempts   int
	LastError  string
	WaitMs     int64

	Outcome       string
	OutcomeReason string
}

func (d *decoder) standing() (value Standing) {
	d.fields(func(id int) {
		switch id {
		case MessageStandingSubscriber:
			value.Subscriber = d.string()
		case MessageStandingState:
			value.State = d.string()
		case MessageStandingReason:
			value.Reason = d.string()
		case MessageStandingOutcome:
			value.Outcome = d.string()
		case MessageStandingOutcomeReason:
			value.OutcomeReason = d.string()
		case MessageStandingText:
			value.Text = d.string()
		case MessageStandingAttempts:
			value.Attempts = d.i32()
		case MessageStandingLastError:
			value.LastError = d.string()
		case MessageStandingWaitMs:
			value.WaitMs = d.i64()
		}
	})
	return value
}

// An Explanation is a TExplanation.
type Explanation struct {
	Partition   int
	ID          ID
	State       string
	Text        string
	Standings   []Standing
	DeliverAtMs int64

	Outcome       string
	OutcomeReason string
}

func (d *decoder) explanation() (value Explanation) {
	d.fields(func(id int) {
		switch id {
		case ExplanationPartition:
			value.Partition = d.i16()
		case ExplanationID:
			value.ID = d.id()
		case ExplanationState:
			value.State = d.string()
		case ExplanationOutcome:
			value.Outcome = d.string()
		case ExplanationOutcomeReason:
			value.OutcomeReason = d.string()
		case ExplanationText:
			value.Text = d.string()
		case ExplanationSubscriptions:
			value.Standings = list(d, (*decoder).standing)
		case ExplanationDeliverAtMs:
			value.DeliverAtMs = d.i64()
		}
	})
	return value
}

// DecodeExplanation decodes the result of explainMessage and explainDelayed.
func DecodeExplanation(reply Reply) (Explanation, error) {
	return result(reply, (*decoder).explanation)
}

// A Lag is the part of a TSubscriptionStatus that describes its backlog.
type Lag struct {
	Messages int64
	Exact    bool
	Seconds  float64
}

func (d *decoder) lag() (value Lag) {
	d.fields(func(id int) {
		switch id {
		case SubscriptionStatusLagMessages:
			value.Messages = d.i64()
		case SubscriptionStatusLagExact:
			value.Exact = d.bool()
		case SubscriptionStatusLagSeconds:
			value.Seconds = d.double()
		}
	})
	return value
}

// DecodeLags decodes the subscriptions in the result of subscriberStatus.
func DecodeLags(reply Reply) ([]Lag, error) {
	return result(reply, func(d *decoder) (lags []Lag) {
		d.fields(func(id int) {
			if id == QueueStatusSubscriptions {
				lags = list(d, (*decoder).lag)
			}
		})
		return lags
	})
}
