package podlogsapi

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/util/validation"
)

// The bounds of a Query.
const (
	DefaultLimitBytes = 1 << 20
	MaxLimitBytes     = 8 << 20
	MaxTail           = 100000
	MaxGrepBytes      = 1024
	MaxNodes          = 100
)

// Kinds lists the values of Query.Kind.
var Kinds = []string{"pod", "deployment", "statefulset", "daemonset", "job", "cronjob", "replicaset"}

// Query selects records. Only Namespace is required.
type Query struct {
	Namespace string `query:"namespace" json:"namespace,omitempty"`
	// Kind is one of Kinds. It and Name select a pod or the pods of a workload, which need not exist any more.
	Kind      string `query:"kind" json:"kind,omitempty"`
	Name      string `query:"name" json:"name,omitempty"`
	Container string `query:"container" json:"container,omitempty"`
	// Since and Until are nanoseconds since the Unix epoch, and are inclusive.
	Since int64 `query:"since" json:"since,omitempty"`
	Until int64 `query:"until" json:"until,omitempty"`
	// Grep selects the lines that contain exactly this text. It does not apply to exits.
	Grep string `query:"grep" json:"grep,omitempty"`
	// Tail selects the last lines of each run of a container, among those that the other fields select. Zero means all.
	Tail int `query:"tail" json:"tail,omitempty"`
	// LimitBytes bounds the sum of Record.Size, which one record may exceed. Zero means DefaultLimitBytes.
	LimitBytes int `query:"limitBytes" json:"limitBytes,omitempty"`
	// Newest keeps the newest records if not all fit. By default, the oldest are kept.
	Newest bool `query:"newest" json:"newest,omitempty"`
	// From omits the records before this time. Unlike Since, it applies after Tail.
	From int64 `query:"from" json:"from,omitempty"`
	// Nodes, if it is set, names the only nodes to ask. It makes polling cheap in a large cluster.
	Nodes []string `query:"node" json:"node,omitempty"`
	// Ticket is the Summary.Ticket of an earlier search. FollowRoute requires it.
	Ticket string `query:"ticket" json:"-"`
}

// Validate returns an error that a user can act on.
func (q Query) Validate() error {
	switch {
	case len(validation.IsDNS1123Label(q.Namespace)) > 0:
		return fmt.Errorf("%.80q is not a valid namespace", q.Namespace)
	case (q.Kind != "" || q.Name != "") && !slices.Contains(Kinds, q.Kind):
		return fmt.Errorf("%.80q has no logs: use one of %s", q.Kind, strings.Join(Kinds, ", "))
	case q.Kind != "" && len(validation.IsDNS1123Subdomain(q.Name)) > 0:
		return fmt.Errorf("%.80q is not a valid name of a %s", q.Name, q.Kind)
	case q.Container != "" && len(validation.IsDNS1123Label(q.Container)) > 0:
		return fmt.Errorf("%.80q is not a valid name of a container", q.Container)
	case q.Since < 0 || q.Until < 0 || q.From < 0:
		return errors.New("a time is out of range: use one from 1970 to 2261")
	case q.Until != 0 && q.Until < q.Since:
		return errors.New("the search ends before it begins: exchange the two times")
	case len(q.Grep) > MaxGrepBytes || strings.Contains(q.Grep, "\n") || !utf8.ValidString(q.Grep):
		return fmt.Errorf("the text to find must be one line of UTF-8, with at most %d bytes", MaxGrepBytes)
	case q.Tail < 0 || q.Tail > MaxTail:
		return fmt.Errorf("the tail must be from 1 to %d lines, not %d", MaxTail, q.Tail)
	case q.LimitBytes < 0 || q.LimitBytes > MaxLimitBytes:
		return fmt.Errorf("the limit must be from 1 to %d bytes, not %d", MaxLimitBytes, q.LimitBytes)
	case len(q.Nodes) > MaxNodes:
		return fmt.Errorf("name at most %d nodes, or none to ask all", MaxNodes)
	}
	return nil
}
