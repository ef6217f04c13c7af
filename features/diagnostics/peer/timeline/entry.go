package timeline

import (
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
)

// Kind is the category of an entry. Its values are stored, and must not change.
type Kind string

// The kinds of entries.
const (
	KindElection    Kind = "election"
	KindPeer        Kind = "peer"
	KindNode        Kind = "node"
	KindFencing     Kind = "fencing"
	KindEviction    Kind = "eviction"
	KindOOM         Kind = "oom"
	KindUpgrade     Kind = "upgrade"
	KindRestore     Kind = "restore"
	KindPower       Kind = "power"
	KindAddress     Kind = "address"
	KindClock       Kind = "clock"
	KindHealth      Kind = "health"
	KindChange      Kind = "change"      // an API write by a user
	KindAutomation  Kind = "automation"  // an API write by a ServiceAccount
	KindCommand     Kind = "command"     // a request on the admin socket
	KindCertificate Kind = "certificate" // a new client certificate of a user
	KindExit        Kind = "exit"        // a failed exit of a container
	KindEvent       Kind = "event"       // an Event of type Warning
	KindDeletion    Kind = "deletion"    // the end of a pod
)

var kinds = []Kind{
	KindElection, KindPeer, KindNode, KindFencing, KindEviction, KindOOM, KindUpgrade, KindRestore,
	KindPower, KindAddress, KindClock, KindHealth, KindChange, KindAutomation, KindCommand, KindCertificate,
	KindExit, KindEvent, KindDeletion,
}

// fromWorkloads reports whether applications can cause any number of entries of this kind. Namespaces share the space
// of such a kind fairly.
func (k Kind) fromWorkloads() bool { return k == KindExit || k == KindEvent || k == KindDeletion }

// Entry is one occurrence. Its text may come from users.
type Entry struct {
	// Time is when the peer saw the occurrence, by its own clock.
	Time    time.Time `json:"time"`
	Kind    Kind      `json:"kind"`
	Warning bool      `json:"warning,omitempty"`
	Object  string    `json:"object,omitempty"`
	// Namespace is set if the object is in a namespace. NamespaceUID tells it from others that had or will have its name,
	// and is empty if the peer did not know it.
	Namespace    string `json:"namespace,omitempty"`
	NamespaceUID string `json:"namespaceUID,omitempty"`
	// UID is that of the object, if it is known.
	UID string `json:"uid,omitempty"`
	// Created is when the pod was created. Earlier entries with its name are about another pod.
	Created time.Time `json:"created,omitzero"`
	// Workload is the owner of a pod, such as deployment/web.
	Workload string `json:"workload,omitempty"`
	// Message has any quoted text, such as an error, after its first ": ", so that a report can leave that out.
	Message string `json:"message"`
	User    string `json:"user,omitempty"`
	// Key identifies an occurrence that several peers record. It is empty if only one peer can see the occurrence.
	Key string `json:"key,omitempty"`
	// RateGroup gives some entries of a kind their own rate limit. It is not stored.
	RateGroup string `json:"-"`
	// Peer is the peer that recorded the entry. Merge sets it.
	Peer string `json:"peer,omitempty"`
}

// Sample holds a peer's measurements for one SampleInterval. Zero means that there was nothing to measure.
type Sample struct {
	// Time is the end of the interval, in Unix seconds.
	Time int64 `json:"time"`
	// APIMillis and FsyncMillis are 99th percentiles.
	APIMillis   float64 `json:"api,omitempty"`
	FsyncMillis float64 `json:"fsync,omitempty"`
	// MemoryBytes is controld's resident set size.
	MemoryBytes int64 `json:"memory,omitempty"`
}

// SampleInterval is the time between two samples.
const SampleInterval = time.Minute

// History is what one peer has recorded.
type History struct {
	Entries []Entry  `json:"entries"`
	Samples []Sample `json:"samples"`
	// Problems explains why the history may be incomplete.
	Problems []string `json:"problems,omitempty"`
}

const maxTextBytes = 1024

// stamped returns the entry as it is stored: with the current time, with text of limited length, and without
// recognizable credentials.
func (e Entry) stamped() Entry {
	e.Time, e.RateGroup = time.Now().UTC(), ""
	e.Object, e.Message, e.User, e.Key = Truncate(e.Object), Truncate(redact.Patterns(e.Message)), Truncate(e.User), Truncate(e.Key)
	e.UID, e.Workload = Truncate(e.UID), Truncate(e.Workload)
	return e
}

// Truncate limits text to about 1 KiB. It cuts between words, because redaction would not recognize half of a token.
func Truncate(text string) string {
	text = strings.ToValidUTF8(text, "\uFFFD")
	if len(text) <= maxTextBytes {
		return text
	}
	return text[:strings.LastIndexAny(text[:maxTextBytes], " \n")+1] + "[truncated]"
}
