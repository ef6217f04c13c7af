package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/login/directory"
	"github.com/tripod-cluster/tripod/features/login/loginapi"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/pki"
)

const (
	checkInterval = time.Minute
	// refusedBindInterval keeps the checks from locking the account whose password is wrong.
	refusedBindInterval = time.Hour
)

// checker tests the directory for the operator, so that a fault is known before the next morning's logins.
type checker struct {
	*feature.Peer
	warning atomic.Pointer[health.Warning]
	// recheck makes run test the directory now.
	recheck chan struct{}
}

func (c *checker) run(ctx context.Context) error {
	for failures := 0; ctx.Err() == nil; {
		config, changed := c.CurrentConfig()
		err := checkDirectory(ctx, config.LDAP)
		refused, pause := errors.Is(err, directory.ErrBindRefused), checkInterval
		if refused {
			pause = refusedBindInterval
		}
		switch failures++; {
		case err == nil:
			failures = 0
			c.warning.Store(nil)
		case refused || failures > 1: // One failed call is not an outage.
			c.warning.Store(new(health.Newf(health.DirectoryUnavailable, c.Identity.Name, "nobody can log in at %s: %s", c.Identity.Name, health.Printable(err.Error()))))
		default:
			pause = 5 * time.Second
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-c.recheck:
		case <-time.After(pause):
		}
	}
	return nil
}

func checkDirectory(ctx context.Context, config peer.LDAPConfig) error {
	if !config.Set() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, directoryTimeout)
	defer cancel()
	return directory.Check(ctx, config)
}

func (c *checker) warnings() []health.Warning {
	if warning := c.warning.Load(); warning != nil {
		return []health.Warning{*warning}
	}
	return nil
}

// check answers `controld login`.
func (c *checker) check(ctx context.Context, q loginapi.CheckQuery) (loginapi.Check, error) {
	config, _ := c.CurrentConfig()
	if !config.LDAP.Set() {
		return loginapi.Check{}, errors.New("no directory is configured: set ldap " + peer.HowToSet)
	}
	ca, err := c.PKI.Authority()
	if err != nil {
		return loginapi.Check{}, err
	}
	result := loginapi.Check{
		Directories: checkEachServer(ctx, config.LDAP), CAHash: pki.HashCA(ca.Cert),
		Server: hostport.Join(cmp.Or(c.Identity.Cluster.VIP, c.Identity.Address), c.Config.APIPort),
	}
	if c.warning.Load() != nil {
		select {
		case c.recheck <- struct{}{}:
		default:
		}
	}
	if q.Name == "" {
		return result, nil
	}
	p, err := lookUp(ctx, config.LDAP, q.Name)
	if err != nil {
		return loginapi.Check{}, fmt.Errorf("look up %q in the directory: %w", q.Name, err)
	}
	result.User, result.Groups = p.user, p.groups
	return result, nil
}

func checkEachServer(ctx context.Context, config peer.LDAPConfig) []loginapi.DirectoryStatus {
	statuses := make([]loginapi.DirectoryStatus, len(config.URLs))
	var checks sync.WaitGroup
	for i, url := range config.URLs {
		checks.Go(func() {
			alone := config
			alone.URLs, statuses[i].URL = []string{url}, url
			if err := checkDirectory(ctx, alone); err != nil {
				statuses[i].Error = err.Error()
			}
		})
	}
	checks.Wait()
	return statuses
}

func lookUp(ctx context.Context, config peer.LDAPConfig, name string) (person, error) {
	ctx, cancel := context.WithTimeout(ctx, directoryTimeout)
	defer cancel()
	session, err := directory.Connect(ctx, config)
	if err != nil {
		return person{}, err
	}
	defer session.Close()
	account, err := session.Find(name)
	if errors.Is(err, directory.UnknownName) {
		return person{}, fmt.Errorf("%w: check ldap.userBase, userAttribute and userFilter", err)
	}
	if err != nil {
		return person{}, err
	}
	return identify(session, account)
}
