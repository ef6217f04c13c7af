// Package wakeonlan switches off a host that has no BMC. When the control plane asks for it, the package enables
// Wake-on-LAN and shuts the host down.
package wakeonlan

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/godbus/dbus/v5"

	"github.com/tripod-cluster/tripod/features/power/hostshutdown"
)

type handler struct {
	bootIDPath string
	enableWake func(net.HardwareAddr) error
	shutDown   func(context.Context) error
	log        *slog.Logger
}

// NewHandler returns the handler of hostshutdown.Route.
func NewHandler(log *slog.Logger) http.Handler {
	return &handler{bootIDPath: "/proc/sys/kernel/random/boot_id", enableWake: Enable, shutDown: shutDown, log: log}
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	request, decodeErr := hostshutdown.Route.Decode(r)
	mac, err := net.ParseMAC(request.MAC)
	if decodeErr != nil || err != nil || request.BootID == "" {
		http.Error(w, "the parameters bootID and mac are required", http.StatusBadRequest)
		return
	}
	// The shutdown may close the connection before logind's answer has been read.
	if err := h.powerOff(context.WithoutCancel(r.Context()), request.BootID, mac); err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	w.WriteHeader(http.StatusAccepted)
}

func (h *handler) powerOff(ctx context.Context, bootID string, mac net.HardwareAddr) error {
	current, err := os.ReadFile(h.bootIDPath)
	if err != nil {
		return err
	}
	if strings.TrimSpace(string(current)) != bootID {
		return errors.New("the host has booted since the request was made")
	}
	if err := h.enableWake(mac); err != nil {
		return err
	}
	h.log.Warn("shutting the host down at the request of the control plane")
	return h.shutDown(ctx)
}

// shutDown goes through logind, which waits for noded to stop the pods.
func shutDown(ctx context.Context) error {
	bus, err := dbus.ConnectSystemBus(dbus.WithContext(ctx))
	if err != nil {
		return fmt.Errorf("connect to the system bus: %w; install and start dbus", err)
	}
	defer func() { _ = bus.Close() }()
	const interactive = false
	if err := bus.Object("org.freedesktop.login1", "/org/freedesktop/login1").CallWithContext(ctx, "org.freedesktop.login1.Manager.PowerOff", 0, interactive).Err; err != nil {
		return fmt.Errorf("ask systemd-logind to power off: %w", err)
	}
	return nil
}
