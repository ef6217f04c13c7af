// Package bmc reads and switches the power of a host through its baseboard management controller, with Redfish or IPMI.
// It decides nothing: the caller checks the host's identity and polls for the result of a command.
package bmc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/tripod-cluster/tripod/api/machine"
)

var (
	// ErrBusy means that the request was not executed, and may be repeated later.
	ErrBusy = errors.New("the BMC is busy")
	// ErrRejected means that the request was not executed, and that repeating it will not help.
	ErrRejected = errors.New("the request was rejected")
	// ErrLogin means that the credentials are wrong. Repeated attempts can lock the account.
	ErrLogin = errors.New("the BMC rejected the login")
	// ErrUntrusted means that the certificate is not the pinned one. No credentials were sent.
	ErrUntrusted = errors.New("the BMC's certificate is not trusted")
)

// Command is a change of power. The values are Redfish reset types.
type Command string

// The commands. There is none for a power cycle, because a BMC may report it as done before the host was off.
const (
	On       Command = "On"
	ForceOff Command = "ForceOff"
	Shutdown Command = "GracefulShutdown"
)

// Reading is what a BMC reports about its host.
type Reading struct {
	Power machine.PowerState
	// UUID is the system UUID in the BMC's byte order, or empty if it has none.
	UUID string
}

// Session is a short-lived connection to one host's BMC. It is not safe for concurrent use.
type Session interface {
	Read(ctx context.Context) (Reading, error)
	// Send returns when the BMC has accepted the command, which does not prove that it has any effect. After an error
	// that is not one of this package's, the command may or may not have been executed.
	Send(ctx context.Context, command Command) error
	Close()
}

func withDefaultPort(address, port string) string {
	if _, _, err := net.SplitHostPort(address); err == nil {
		return address
	}
	return net.JoinHostPort(strings.Trim(address, "[]"), port)
}

// unreachableError leaves out the local port, so that a lasting problem always has the same text.
func unreachableError(address string, err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		err = errors.New("the name cannot be resolved")
	}
	return fmt.Errorf("no valid answer from the BMC at %s (%w): check the Machine's address, and that every peer can reach it", address, err)
}

func loginError(login machine.Login) error {
	return fmt.Errorf("%w of user %q: check the key %q of the Secret kube-system/%s, and that the account is enabled and has the Operator role",
		ErrLogin, login.Username, login.PasswordKey, machine.PasswordSecret)
}
