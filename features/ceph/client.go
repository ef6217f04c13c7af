package ceph

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

var (
	// ErrNotFound means that a volume or snapshot does not exist.
	ErrNotFound = errors.New("does not exist")
	// ErrInUse means that a volume still has an attachment or a client. The caller must release it first.
	ErrInUse = errors.New("is still in use")
	// ErrCopying means that Ceph is still filling a volume from a snapshot. The caller should try again later.
	ErrCopying = errors.New("is still being copied")
	// ErrShortBlock means that a revoked client is on the blocklist, but could write again when that entry ends.
	ErrShortBlock = errors.New("is on Ceph's blocklist only")
)

// Key is a cephx secret. It is hidden when it is printed, logged or encoded.
type Key string

// String implements fmt.Stringer.
func (Key) String() string { return "(hidden)" }

// GoString implements fmt.GoStringer.
func (k Key) GoString() string { return k.String() }

// MarshalText hides the key from structured logs. Code that must store or send it converts it to a string.
func (k Key) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// Client calls a Ceph cluster as one user.
type Client struct {
	Monitors []netip.AddrPort // with the ports of protocol version 2, usually 3300
	User     string           // without the prefix "client."
	Key      Key
	// CallTimeout limits each run of a program if it is set. It does not apply to removing an image, which can take hours.
	CallTimeout time.Duration
}

// Options returns the command-line options with which one of Ceph's programs connects as this user. The program ignores
// the host's Ceph configuration, refuses unencrypted connections, and reads the key from its standard input.
func (c Client) Options() []string {
	addresses := make([]string, len(c.Monitors))
	for i, m := range c.Monitors {
		addresses[i] = "v2:" + m.String()
	}
	return []string{
		"--conf=/dev/null", "--mon-host=" + strings.Join(addresses, ","), "--id=" + c.User, "--keyring=/dev/null", "--keyfile=-",
		"--auth-client-required=cephx", "--ms-client-mode=secure", "--ms-mon-client-mode=secure", "--client-mount-timeout=20",
	}
}

// FindPrograms returns an error with the next step if this host lacks Ceph's programs.
func FindPrograms() error { return hosttool.Tool{Name: "ceph", Package: "ceph-common"}.Find() }

func (c Client) run(ctx context.Context, program string, args ...string) (string, error) {
	if c.CallTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.CallTimeout)
		defer cancel()
	}
	start := commandLine(program)
	out, err := hosttool.Tool{Name: start[0], Package: "ceph-common", Input: string(c.Key)}.Run(ctx, slices.Concat(start[1:], c.Options(), args)...)
	if err != nil && ctx.Err() != nil {
		return out, fmt.Errorf("%s did not finish in time: %w", program, ctx.Err())
	}
	if exit, ok := errors.AsType[*hosttool.ExitError](err); ok {
		exit.Name = program
		exit.Output = strings.TrimSuffix(exit.Output, out) // The standard output may hold keys.
	}
	return out, err
}

func (c Client) ceph(ctx context.Context, args ...string) error {
	_, err := c.run(ctx, "ceph", args...)
	return err
}

func (c Client) rbd(ctx context.Context, args ...string) error {
	_, err := c.run(ctx, "rbd", args...)
	return err
}

// query runs a command, and decodes its JSON output.
func query[T any](ctx context.Context, c Client, program string, args ...string) (result T, _ error) {
	out, err := c.run(ctx, program, append(args, "--format=json")...)
	if err != nil {
		return result, err
	}
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		return result, fmt.Errorf("decode the output of %s %s: %w", program, args[0], err)
	}
	return result, nil
}

// failedWith reports whether a program has failed with an error number, which Ceph's programs return as their exit code.
func failedWith(err error, number syscall.Errno) bool { return hosttool.Code(err) == int(number) }

// except returns err, unless the program has failed with the given error number.
func except(number syscall.Errno, err error) error {
	if failedWith(err, number) {
		return nil
	}
	return err
}
