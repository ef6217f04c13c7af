package podlogsapi

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	// MaxTextBytes is the length at which a line is cut.
	MaxTextBytes = 64 << 10
	// recordOverhead stands for the fields of a record other than its text.
	recordOverhead = 256
	// maxMessageBytes allows for JSON's escapes, and for a summary that names 5,000 nodes.
	maxMessageBytes = 2 << 20
)

// Record is a line of a log, or the end of a container. Its texts come from containers, and can have control characters.
type Record struct {
	Time      time.Time `json:"time"`
	Node      string    `json:"node"`
	Pod       string    `json:"pod"`
	PodUID    string    `json:"podUID"`
	Container string    `json:"container"`
	// Restart counts the earlier runs of the container in this pod.
	Restart int `json:"restart"`
	// Stream is stdout or stderr. It is empty for an exit.
	Stream string `json:"stream,omitempty"`
	// Text has no line feed. Truncated is set if the line is longer than MaxTextBytes.
	Text      string `json:"text,omitempty"`
	Truncated bool   `json:"truncated,omitempty"`
	Exit      *Exit  `json:"exit,omitempty"`
}

// Size is what the record counts towards Query.LimitBytes.
func (r *Record) Size() int { return len(r.Text) + recordOverhead }

// Exit says how a container ended.
type Exit struct {
	// Code is UnknownExitCode if the node did not see the end.
	Code int `json:"code"`
	// Reason is a word such as Completed, Error or OOMKilled.
	Reason  string    `json:"reason,omitempty"`
	Started time.Time `json:"started,omitzero"`
}

// UnknownExitCode is the Code of a container that the runtime has lost.
const UnknownExitCode = -1

// Summary ends an answer.
type Summary struct {
	// Containers counts the runs of containers that the query selects, whether or not they have matching lines.
	Containers int `json:"containers"`
	// Nodes names the nodes that have them.
	Nodes []string `json:"nodes,omitempty"`
	// Began is when the search began, by the peer's clock.
	Began time.Time `json:"began,omitzero"`
	// More is set if not all records fit. Unless Query.Newest is set, Next is then the From of the next page.
	More bool  `json:"more,omitempty"`
	Next int64 `json:"next,omitempty,string"`
	// Missing lists the nodes whose logs the answer lacks, wholly or in part.
	Missing []MissingNode `json:"missing,omitempty"`
	// Ticket allows polls of FollowRoute on the same peer. Only SearchRoute sets it.
	Ticket string `json:"ticket,omitempty"`
}

// MissingNode is a node that did not answer completely.
type MissingNode struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// message is one line of an answer.
type message struct {
	Record  *Record  `json:"record,omitempty"`
	Summary *Summary `json:"summary,omitempty"`
}

// Search calls each for the records of one page, in time order, and stops at its first error. Status 403 means that the
// user may not read the logs, 404 that the namespace does not exist, and 429 that the caller should retry shortly.
func Search(ctx context.Context, peer hostapi.Target, q Query, each func(Record) error) (Summary, error) {
	return call(ctx, peer, SearchRoute, q, each)
}

// Follow is like Search, for FollowRoute. Status 428 means that the caller must get a new ticket from Search.
func Follow(ctx context.Context, peer hostapi.Target, q Query, each func(Record) error) (Summary, error) {
	return call(ctx, peer, FollowRoute, q, each)
}

func call(ctx context.Context, peer hostapi.Target, route hostapi.Route[Query, hostapi.Raw], q Query, each func(Record) error) (Summary, error) {
	response, err := hostapi.Open(ctx, peer, route, q)
	if err != nil {
		return Summary{}, err
	}
	defer response.Body.Close()
	return ReadAnswer(response.Body, each)
}

// ReadAnswer decodes what WriteAnswer wrote. An answer that lacks its summary is an error.
func ReadAnswer(r io.Reader, each func(Record) error) (Summary, error) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxMessageBytes)
	for lines.Scan() {
		var m message
		if err := json.Unmarshal(lines.Bytes(), &m); err != nil {
			return Summary{}, fmt.Errorf("read the logs: %w", errors.Join(lines.Err(), err))
		}
		if m.Summary != nil {
			return *m.Summary, nil
		}
		if m.Record == nil {
			return Summary{}, errors.New("read the logs: a line is neither a record nor the summary")
		}
		if err := each(*m.Record); err != nil {
			return Summary{}, err
		}
	}
	if err := lines.Err(); err != nil {
		return Summary{}, fmt.Errorf("read the logs: %w", err)
	}
	return Summary{}, fmt.Errorf("read the logs: %w", io.ErrUnexpectedEOF)
}

// WriteAnswer writes one JSON object per line: the records, and then the summary.
func WriteAnswer(w io.Writer, records []*Record, summary Summary) error {
	buffered := bufio.NewWriterSize(w, 32<<10)
	encoder := json.NewEncoder(buffered)
	for _, record := range records {
		if err := encoder.Encode(message{Record: record}); err != nil {
			return err
		}
	}
	if err := encoder.Encode(message{Summary: &summary}); err != nil {
		return err
	}
	return buffered.Flush()
}
