package dataplane

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// Backend brings the kernel in line with services. One caller at a time. A method that returns nil has put what it
// was asked for into the kernel; after an error the kernel may hold a part of it, and the caller repeats the call or
// calls Sync.
type Backend interface {
	// Name is the mode's name, as the configuration spells it.
	Name() string
	// Update adds services or replaces earlier versions of them. It costs what changed, not what exists.
	Update(ctx context.Context, services []*Service) error
	// Delete removes services and everything the backend made for them. Unknown IDs are no error.
	Delete(ctx context.Context, ids []ID) error
	// Sync makes all the whole set: reads the kernel, repairs what differs, prunes what is not in all. What is right
	// already is not written again (counters and connections live on).
	Sync(ctx context.Context, all []*Service) error
	// Cleanup removes everything this backend has in the kernel, also what an earlier process left.
	Cleanup(ctx context.Context) error
	// Close releases sockets; the kernel's state stays.
	Close() error
}

// Maintainer is a Backend with work of its own to do later (draining, addresses of the node that come and go).
type Maintainer interface {
	// Maintain does what is due and returns when to call again; 0: not before the next Update, Delete or Sync.
	Maintain(ctx context.Context) (next time.Duration, err error)
	// Changed delivers when something outside changed that Maintain should look at. May be nil.
	Changed() <-chan struct{}
}

// Verifier is a Backend that can compare the kernel's state with its own while updates continue. Other backends are
// verified by a periodic Sync.
type Verifier interface {
	// Verify reports whether the kernel still has exactly what the backend wrote, and writes nothing. It runs
	// concurrently with all methods except Sync, Cleanup and Close. Their caller holds lock, so Verify must hold it to
	// access shared state, and must not hold it during a long read.
	Verify(ctx context.Context, lock sync.Locker) (intact bool, err error)
	// NeedsVerification cheaply reports whether another program may have changed the rules since the last Sync or Verify.
	NeedsVerification() bool
}

// Mender is a Backend that can tell when rules were not as it had left them. UDP flows that began meanwhile were not
// translated, and stay so.
type Mender interface {
	// Mended says whether, since it was last asked, it has read the kernel and had to write.
	Mended() bool
}

// Drainer is a Backend whose connections would end with its Cleanup, because they do not live in connection tracking alone.
type Drainer interface {
	// Drain removes all that no open connection needs, also of an earlier process, and takes no new ones. It says whether
	// any is still open.
	Drain(ctx context.Context) (open bool, err error)
}

// MasqueradeMark is the packet mark that asks for masquerading, by the number of its bit; nil: 14, as kube-proxy's.
func MasqueradeMark(bit *int) (uint32, error) {
	if bit == nil {
		return 1 << 14, nil
	}
	if *bit < 0 || *bit > 31 {
		return 0, fmt.Errorf("masquerade bit %d is not between 0 and 31", *bit)
	}
	return 1 << *bit, nil
}

// RuleCounter is a Backend that can say how many kernel objects (rules, virtual servers) it keeps.
type RuleCounter interface{ Rules() int }

// ServiceErrors says which services of a call failed; the others were done.
type ServiceErrors map[ID]error

func (e ServiceErrors) Error() string {
	for id, err := range e {
		if len(e) == 1 {
			return fmt.Sprintf("service %s: %v", id, err)
		}
		return fmt.Sprintf("%d services failed, including %s: %v", len(e), id, err)
	}
	return "no service"
}

// ErrUnsupported is wrapped by a backend's constructor where the kernel lacks what it needs.
var ErrUnsupported = errors.New("not supported by this kernel")
