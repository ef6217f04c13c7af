package testbed

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"
)

// lock waits until no other run uses a fleet of the same lock. It returns nil if the testbed needs no lock.
func (b *Testbed) lock(ctx context.Context) (*os.File, error) {
	name := sharedFleet.Prefix
	if isSet("FLEET_DIR") && isSet("FLEET_NET") && isSet("FLEET_PREFIX") {
		if b.spec.Attach {
			return nil, nil // The caller has created this fleet, and may hold its lock.
		}
		name = b.Fleet.Prefix
	} else if _, err := os.Stat("/run/netns/" + demoFleet.Switch()); err == nil && !b.spec.Attach {
		logf("the fleet of `make up` is running and may slow this run down; `make down` removes it")
	}
	return lockFile(ctx, "/run/tripod-testbed-"+name+".lock", b.spec.Name)
}

// lockFile takes an exclusive lock, and writes the holder's name into the file for those who wait.
func lockFile(ctx context.Context, path, name string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	process := fmt.Sprintf(" (process %d)", os.Getpid())
	if err = awaitLock(ctx, file, process); err == nil {
		err = os.WriteFile(path, []byte(name+process), 0o600)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), file.Close())
	}
	return file, nil
}

func awaitLock(ctx context.Context, file *os.File, ownProcess string) error {
	for announced := ""; ; {
		if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); !errors.Is(err, syscall.EWOULDBLOCK) {
			return err
		}
		content, err := os.ReadFile(file.Name())
		if err != nil {
			return err
		}
		holder := string(content)
		if strings.HasSuffix(holder, ownProcess) {
			return fmt.Errorf("this process has not closed its testbed %s", holder)
		}
		if holder != announced {
			announced = holder
			logf("waiting for %s, because only one fleet runs at a time; FLEET_DIR, FLEET_NET and FLEET_PREFIX select an independent one", holder)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w", holder, ctx.Err())
		case <-time.After(time.Second):
		}
	}
}
