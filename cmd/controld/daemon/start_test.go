package daemon

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/client-go/discovery"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/kubelog"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// peerConfigEnv has the configuration of a peer that the test binary runs. The notification socket is read when a process starts.
const peerConfigEnv = "TRIPOD_TEST_PEER_CONFIG"

const startTimeout = 5 * time.Minute

func TestStart_ReportsReadyOnlyWhenThePeerServes(t *testing.T) {
	if text := os.Getenv(peerConfigEnv); text != "" {
		runPeerUntilEndOfInput(t, text)
		return
	}
	cfg := newPeerState(t)
	ready := func() error {
		api, err := discovery.NewDiscoveryClientForConfig(&rest.Config{
			Host:            "https://" + hostport.Join(cfg.ListenAddress, cfg.APIPort),
			TLSClientConfig: rest.TLSClientConfig{CAFile: pki.Dir(filepath.Join(cfg.StateDir, "pki")).CACert(), ServerName: pki.ServerName},
		})
		if err != nil {
			return err
		}
		return api.RESTClient().Get().AbsPath("/readyz").MaxRetries(0).Do(t.Context()).Error()
	}
	t.Run("init", func(t *testing.T) {
		startPeerUnderSystemd(t, cfg)
		poll.UntilNoError(t, startTimeout, "the new peer serves", ready)
	})
	id, err := peer.ReadIdentity(cfg.StateDir)
	if err != nil {
		t.Fatal(err)
	}
	id.Phase = peer.PhaseMember
	if err := peer.WriteIdentity(cfg.StateDir, id); err != nil {
		t.Fatal(err)
	}
	startPeerUnderSystemd(t, cfg)
	if err := ready(); err != nil {
		t.Errorf("got %v after the restarted peer reported READY, want it to serve", err)
	}
}

// startPeerUnderSystemd returns when the peer reports READY, as `systemctl start` does. The peer stops with the test.
func startPeerUnderSystemd(t *testing.T, cfg peer.Config) {
	socket := filepath.Join(cfg.StateDir, "notify")
	notifications, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = notifications.Close()
		_ = os.Remove(socket)
	})
	text, err := json.Marshal(cfg)
	if err != nil {
		t.Fatal(err)
	}
	child := exec.Command(os.Args[0], "-test.run=^TestStart_ReportsReadyOnlyWhenThePeerServes$")
	child.Env = append(os.Environ(), "NOTIFY_SOCKET="+socket, peerConfigEnv+"="+string(text))
	child.Stdout = t.Output()
	input, err := child.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = input.Close()
		if err := child.Wait(); err != nil {
			t.Errorf("the peer has failed: %v", err)
		}
	})
	var isReady atomic.Bool
	go func() { // A peer blocks if nobody reads its notifications.
		message := make([]byte, 1024)
		for {
			n, _, err := notifications.ReadFrom(message)
			if err != nil {
				return
			}
			if string(message[:n]) == "READY=1" {
				isReady.Store(true)
			}
		}
	}()
	poll.Until(t, startTimeout, "the peer reports READY", isReady.Load, poll.Every(10*time.Millisecond))
}

func runPeerUntilEndOfInput(t *testing.T, configText string) {
	var cfg peer.Config
	if err := json.Unmarshal([]byte(configText), &cfg); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // An error also means that the test has ended.
		stop()
	}()
	kubelog.RedirectToDefault()
	err := Run(ctx, cfg, Options{Version: "test", Log: slog.New(slog.DiscardHandler), RuntimeDir: filepath.Join(cfg.StateDir, "run")})
	if err != nil {
		t.Fatal(err)
	}
}
