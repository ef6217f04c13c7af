package enroll

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/coreos/go-systemd/v22/dbus"
)

// expiredSystemd fails as a D-Bus connection does after its context has ended.
type expiredSystemd struct{ systemd }

func (expiredSystemd) GetUnitPropertyContext(ctx context.Context, _, _ string) (*dbus.Property, error) {
	return nil, ctx.Err()
}

func TestWaitReady_TimeoutIsNotReportedAsAStop(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	err := waitReady(ctx, io.Discard, &service{conn: expiredSystemd{}})
	if err == nil || !strings.Contains(err.Error(), "gave up waiting") {
		t.Errorf("got %v, want the timeout", err)
	}
}

// silentSystemd fails as a D-Bus connection does while systemd is overloaded.
type silentSystemd struct{ stoppedSystemdUnit }

func (silentSystemd) GetUnitPropertyContext(context.Context, string, string) (*dbus.Property, error) {
	return nil, errors.New("did not receive a reply")
}

func TestService_AnErrorOfSystemdIsNotAStop(t *testing.T) {
	svc := &service{conn: silentSystemd{}}
	if _, err := svc.active(t.Context()); err == nil || svc.hasStopped(t.Context()) {
		t.Errorf("got the error %v and stopped=%t, want an error and no stop", err, svc.hasStopped(t.Context()))
	}
	_, err := InitOptions{}.createIdentity(t.Context(), svc)
	if err == nil || !strings.Contains(err.Error(), "did not receive a reply") {
		t.Errorf("init: got %v, want systemd's error", err)
	}
	if svc = (&service{conn: stoppedSystemdUnit{}}); !svc.hasStopped(t.Context()) {
		t.Error("an inactive unit does not count as stopped")
	}
}
