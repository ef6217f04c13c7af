package sections

import (
	"context"
	"errors"
	"io"

	"github.com/tripod-cluster/tripod/api/peer"
)

// Changes is what it takes to make the site equal to a file.
type Changes struct {
	// Steps must run in their order, and none after one that has failed.
	Steps []Step
	// Waiting says what the leader will do once more hosts have joined. A step stores that work, unless it is stored already.
	Waiting []string
	// Notes describe what the site has and the file lacks, if a file never removes it. Each has the command that does.
	Notes []string
}

// Drift reports whether the site differs from the file in a way that applying the file resolves.
func (c Changes) Drift() bool { return len(c.Steps)+len(c.Waiting) > 0 }

// Step is one operation.
type Step struct {
	// Key is the dotted key that the step applies, such as dns or storage.ceph.disks.server1.
	Key string
	// Description is a phrase in the imperative, with the old and the new value.
	Description string
	// Disruptive steps need a confirmation, for which Effects has whole sentences.
	Disruptive bool
	Effects    string
	// Check is the dry run, as far as that is possible before the earlier steps have run. It may ask nodes. It is never nil.
	Check func(ctx context.Context) error
	// Run returns when the operation has finished or ctx has ended, and writes its progress to out. After an error that
	// wraps ErrUnverified, the later steps may still run.
	Run func(ctx context.Context, out io.Writer) error
}

// ErrUnverified means that a step has stored its change, but a part of it has failed or is not verified.
var ErrUnverified = errors.New("the change is stored, but not verified")

// KeyringFile is the value of storage.externalCeph.keyring in an export.
const KeyringFile = "ceph.keyring"

var errPending = errors.New("the sections of the site file are not available in this build")

// Validate checks what does not depend on the site. It joins the errors, each of which begins with a dotted key and ": ".
func (s Sections) Validate() error { return nil }

// Export returns the site's sections, and the contents of the secret files that they name, by relative path.
func Export(ctx context.Context, admin *peer.Admin) (_ Sections, files map[string][]byte, _ error) {
	return Sections{}, nil, errPending
}

// Plan changes nothing. dir is the base of relative paths in want. If want has a change that is impossible, the error is
// like that of Validate. What needs hosts that have not joined is deferred by a step, so a new site needs only Plan too.
func Plan(ctx context.Context, admin *peer.Admin, want Sections, dir string) (Changes, error) {
	return Changes{}, errPending
}
