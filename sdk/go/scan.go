package hqueue

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

const (
	// pageMessages makes the round trips negligible. The broker also limits a page to 8 MiB.
	pageMessages = 1000
	// closeScannerWithin is short, because a broker also closes an unused scanner by itself.
	closeScannerWithin = time.Second
)

// ScanOptions select the messages of a scan.
type ScanOptions struct {
	// Start is the first position to include, and Stop the first to leave out. A position is earliest, latest, a time ago such as -10m,
	// an RFC 3339 time, epoch milliseconds or an id. By default a scan covers all messages.
	Start string
	Stop  string
	// Partitions are read in this order. The default is all of them.
	Partitions []int
	Filter     Filter
}

// Scan reads stored messages without consuming them, one partition after the other. It continues across a restart of the broker.
//
// An error ends the sequence. If messages were skipped because they are damaged, the sequence ends with [ErrDamaged] after all others.
func (q *Queue) Scan(ctx context.Context, options ScanOptions) iter.Seq2[*Message, error] {
	return func(yield func(*Message, error) bool) {
		s := &scanner{queue: q, filter: options.Filter, link: newLink(q.client.brokers)}
		defer s.link.close()
		// A scan ends with its client.
		defer context.AfterFunc(q.client.calls.life, s.link.close)()
		if err := s.run(ctx, options, func(m *Message) bool { return yield(m, nil) }); err != nil {
			yield(nil, err)
		}
	}
}

// A scanner is the state of one scan.
type scanner struct {
	queue  *Queue
	filter Filter
	link   *link
	stop   *wire.ID
	// createdMs tells the queue from a later one of the same name.
	createdMs int64
	partition int
	next      wire.ID
	damaged   int64

	// open is the connection on which the broker's scanner with the number id lives, or nil.
	open          *pipeline
	id            int
	damagedInOpen int64
}

func (s *scanner) run(ctx context.Context, options ScanOptions, yield func(*Message) bool) error {
	now := time.Now()
	start, err := parsePosition(cmp.Or(options.Start, "earliest"), now)
	if err != nil {
		return err
	}
	if options.Stop != "" {
		stop, err := parsePosition(options.Stop, now)
		if err != nil {
			return err
		}
		s.stop = &stop
	}
	partitions, err := s.partitions(ctx, options.Partitions)
	if err != nil {
		return err
	}
	for _, partition := range partitions {
		s.partition = partition
		s.next = start
		if goesOn, err := s.readPartition(ctx, yield); !goesOn {
			return err
		}
	}
	if s.damaged > 0 {
		return errorf("the scan of queue %s %w: %d", s.queue.name, ErrDamaged, s.damaged)
	}
	return nil
}

func (s *scanner) partitions(ctx context.Context, named []int) ([]int, error) {
	if len(named) > 0 {
		return named, checkPartitions(named)
	}
	owners, err := retry(ctx, s.link.brokers.timeout, repeatable, func() ([]string, error) { return s.queue.owners(ctx, s.link) })
	all := make([]int, len(owners))
	for i := range all {
		all[i] = i
	}
	return all, err
}

func checkPartitions(partitions []int) error {
	if i := slices.IndexFunc(partitions, func(partition int) bool { return !fitsI16(partition) }); i >= 0 {
		return errorf("invalid partition %d", partitions[i])
	}
	return nil
}

func (s *scanner) readPartition(ctx context.Context, yield func(*Message) bool) (goesOn bool, err error) {
	defer s.closeScanner(ctx)
	for {
		page, err := retry(ctx, s.link.brokers.timeout, repeatable, func() ([]wire.Message, error) { return s.readPage(ctx, true) })
		if err != nil || len(page) == 0 {
			return err == nil, err
		}
		s.next = successor(page[len(page)-1].ID)
		for i := range page {
			if !yield(newMessage(&page[i], s.partition, 0)) {
				return false, nil
			}
		}
	}
}

func (s *scanner) readPage(ctx context.Context, mayRenew bool) ([]wire.Message, error) {
	p, err := s.link.get(ctx)
	if err != nil {
		return nil, err
	}
	wasOpen := p == s.open
	page, err := s.readPageOn(ctx, p)
	if err == nil {
		return page, nil
	}
	// The scanner may have moved past a page that has not arrived, so the next try opens another.
	s.open = nil
	failure := asError(err)
	if failure.Reason == ReasonNoSession {
		s.link.brokers.avoid(p.socket.address)
	}
	p.retire()
	// A scanner may outlive its lease or its queue, and a connection its token.
	if mayRenew && ((wasOpen && failure.Code == CodeNotFound) || failure.Code == CodeUnauthenticated) {
		return s.readPage(ctx, false)
	}
	return nil, err
}

func (s *scanner) readPageOn(ctx context.Context, p *pipeline) ([]wire.Message, error) {
	if p != s.open {
		if err := s.openScanner(ctx, p); err != nil {
			return nil, err
		}
	}
	arguments := wire.Fields{}.I32(wire.MessageScannerGetListArgsID, s.id).I32(wire.MessageScannerGetListArgsNbMessages, pageMessages)
	page, err := invoke(ctx, p, "messageScannerGetList", arguments, wire.Messages)
	if err != nil {
		return nil, err
	}
	// The counts end with the scanner, so they are read after every page.
	report, err := invoke(ctx, p, "messageScannerReport", wire.Fields{}.I32(wire.MessageScannerReportArgsID, s.id), wire.DecodeScanReport)
	if err != nil {
		return nil, err
	}
	s.damaged += report.Damaged - s.damagedInOpen
	s.damagedInOpen = report.Damaged
	return page, nil
}

func (s *scanner) openScanner(ctx context.Context, p *pipeline) error {
	identity, err := identify(ctx, p, s.queue.name)
	if err != nil {
		return err
	}
	s.createdMs = cmp.Or(s.createdMs, identity.QueueCreatedMs)
	if identity.QueueCreatedMs != 0 && identity.QueueCreatedMs != s.createdMs {
		return &Error{Code: CodeNotFound, cause: fmt.Errorf("queue %s was dropped and created again during the scan", s.queue.name)}
	}
	scan := wire.Fields{}.Struct(wire.MessageScanStartID, s.next.Fields())
	if s.stop != nil {
		scan = scan.Struct(wire.MessageScanStopID, s.stop.Fields())
	}
	scan, method := s.filter.appendTo(scan, wire.MessageScanTopics, wire.MessageScanFilter, "messageScannerOpen")
	arguments := wire.Fields{}.String(wire.MessageScannerOpenArgsQueueName, s.queue.name).
		I16(wire.MessageScannerOpenArgsPartitionID, s.partition).
		Struct(wire.MessageScannerOpenArgsMessageScan, scan)
	if s.id, err = invoke(ctx, p, method, arguments, wire.I32); err != nil {
		return err
	}
	s.open = p
	s.damagedInOpen = 0
	return nil
}

func (s *scanner) closeScanner(ctx context.Context) {
	if s.open == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, closeScannerWithin)
	defer cancel()
	_, _ = s.open.call(ctx, "messageScannerClose", wire.Fields{}.I32(wire.MessageScannerCloseArgsID, s.id))
	s.open = nil
}
