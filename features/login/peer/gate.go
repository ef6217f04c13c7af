package peer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/login/directory"
	"github.com/tripod-cluster/tripod/features/login/loginapi"
)

// gate checks passwords within the limits on failures. Each peer counts its own, in memory.
type gate struct {
	// Unknown names have the limit of accounts, so that a refusal does not show which accounts exist. They have their own
	// table, so that they cannot displace an account.
	accounts, unknownNames, addresses limiter
	// sessions bounds the connections to the directory.
	sessions chan struct{}
}

func newGate() *gate {
	const perName, perAddress, maxKeys = 5, 20, 10000
	return &gate{
		accounts:     limiter{maxFailures: perName},
		unknownNames: limiter{maxFailures: perName, maxKeys: maxKeys},
		addresses:    limiter{maxFailures: perAddress, maxKeys: maxKeys},
		sessions:     make(chan struct{}, 8),
	}
}

// person is an identity in the cluster. The zero value is somebody whom the directory does not know.
type person struct {
	user   string
	groups []string
}

// throttledError refuses an attempt without a check of its password.
type throttledError struct {
	wait time.Duration
	// isFlood is set if the address is blocked, and has already been told so.
	isFlood bool
}

func (e throttledError) Error() string {
	return fmt.Sprintf("too many failed logins: try again in %d min", (e.wait+time.Minute-1)/time.Minute)
}

// isFailure reports whether an error counts against the limits. An outage of the directory does not.
func isFailure(err error) bool {
	return errors.As(err, new(directory.Refusal)) || errors.As(err, new(throttledError))
}

// admit checks a password. Together with an error, it returns the user if the directory knows the name.
func (g *gate) admit(ctx context.Context, config peer.LDAPConfig, address, name, password string) (person, error) {
	select {
	case g.sessions <- struct{}{}:
		defer func() { <-g.sessions }()
	case <-ctx.Done():
		return person{}, errors.New("all sessions with the directory are busy")
	}
	now := time.Now()
	if wait, repeated := g.addresses.begin(address, now); wait > 0 {
		return person{}, throttledError{wait: wait, isFlood: repeated}
	}
	p, err := g.ask(ctx, config, name, password, now)
	if !isFailure(err) {
		g.addresses.cancel(address, now)
	}
	return p, err
}

func (g *gate) ask(ctx context.Context, config peer.LDAPConfig, name, password string, now time.Time) (person, error) {
	session, err := directory.Connect(ctx, config)
	if err != nil {
		return person{}, err
	}
	defer session.Close()
	account, err := session.Find(name)
	if isFailure(err) {
		if wait, _ := g.unknownNames.begin(directory.Normalize(name), now); wait > 0 {
			return person{}, throttledError{wait: wait}
		}
	}
	if err != nil {
		return person{}, err
	}
	known := person{user: loginapi.Prefix + account.Name}
	if wait, _ := g.accounts.begin(account.Name, now); wait > 0 {
		return known, throttledError{wait: wait}
	}
	err = session.CheckPassword(account, password)
	if !isFailure(err) {
		g.accounts.cancel(account.Name, now)
	}
	if err != nil {
		return known, err
	}
	return identify(session, account)
}

// identify returns the user even together with an error.
func identify(session *directory.Connection, account directory.Account) (person, error) {
	p := person{user: loginapi.Prefix + account.Name}
	groups, err := session.Groups(account)
	for _, group := range groups {
		p.groups = append(p.groups, loginapi.Prefix+group)
	}
	return p, err
}
