// Package csidriver is a CSI driver for tests, with all capabilities and fault injection. Its volumes are directories
// or file-backed loop devices on the local host.
//
// The driver checks its caller. It executes calls that the CSI specification forbids, such as unstaging a published
// volume, but records them. A test should check Violations at its end.
//
// All state is in the driver's directory, so the process can be killed at any time:
//
//	volumes/ID/volume.json   the volume's metadata
//	volumes/ID/data          its content: a directory or a file
//	faults/METHOD            the fault to inject into the next call (fault.go)
//	calls, violations        one line per call or violation
//	done                     one line per successful call: Unix time in ns, method, volume
package csidriver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
)

// Config of a Driver.
type Config struct {
	Name string // the CSI driver name
	Node string // the node's name, which is also its ID
	Dir  string // the directory for volumes and state
	// Without lists the node service capabilities to disable.
	Without []csi.NodeServiceCapability_RPC_Type
	// Most is the maximum number of volumes per node, or 0 for no limit.
	Most int64
	// Die simulates a crash for the faults DieFirst and DieAfter. It exits the process, or stops an in-process driver.
	Die func()
}

// Driver serves the CSI identity, controller and node services, and optionally plugin registration.
type Driver struct {
	csi.UnimplementedIdentityServer
	csi.UnimplementedControllerServer
	csi.UnimplementedNodeServer
	cfg Config

	mu                  sync.Mutex // serializes calls; not held while a call hangs
	recordMu            sync.Mutex
	status              *registration.RegistrationStatus
	lastRequestByMethod map[string]any
}

// New returns a driver that uses the existing state in cfg.Dir.
func New(cfg Config) (*Driver, error) {
	for _, d := range []string{"volumes", "faults", "snapshots"} {
		if err := os.MkdirAll(filepath.Join(cfg.Dir, d), 0o755); err != nil {
			return nil, err
		}
	}
	return &Driver{cfg: cfg, lastRequestByMethod: map[string]any{}}, nil
}

// Serve serves CSI on the socket endpoint until ctx is done, and plugin registration on the socket register unless it
// is empty. It replaces stale sockets.
func (d *Driver) Serve(ctx context.Context, endpoint, register string) error {
	ends := make(chan error, 2)
	serve := func(path string, add func(*grpc.Server)) (*grpc.Server, error) {
		if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
			return nil, err
		}
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		l, err := net.Listen("unix", path)
		if err != nil {
			return nil, err
		}
		s := grpc.NewServer(grpc.UnaryInterceptor(d.intercept))
		add(s)
		go func() { ends <- s.Serve(l) }()
		return s, nil
	}
	s, err := serve(endpoint, func(s *grpc.Server) {
		csi.RegisterIdentityServer(s, d)
		csi.RegisterControllerServer(s, d)
		csi.RegisterNodeServer(s, d)
	})
	if err != nil {
		return err
	}
	defer s.Stop()
	if register != "" {
		r, err := serve(register, func(s *grpc.Server) { registration.RegisterRegistrationServer(s, &registrar{d: d, endpoint: endpoint}) })
		if err != nil {
			return err
		}
		defer r.Stop()
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-ends:
		return err
	}
}

// registrar takes the place of the node-driver-registrar sidecar.
type registrar struct {
	registration.UnimplementedRegistrationServer
	d        *Driver
	endpoint string
}

func (r *registrar) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: registration.CSIPlugin, Name: r.d.cfg.Name, Endpoint: r.endpoint, SupportedVersions: []string{"1.0.0"}}, nil
}

func (r *registrar) NotifyRegistrationStatus(_ context.Context, s *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	r.d.recordMu.Lock()
	defer r.d.recordMu.Unlock()
	r.d.status = s
	return &registration.RegistrationStatusResponse{}, nil
}

// Registered returns the latest registration status from the node, or nil if there is none.
func (d *Driver) Registered() *registration.RegistrationStatus {
	d.recordMu.Lock()
	defer d.recordMu.Unlock()
	return d.status
}

// Last returns the latest request for a method, or nil if it was never called.
func (d *Driver) Last(method string) any {
	d.recordMu.Lock()
	defer d.recordMu.Unlock()
	return d.lastRequestByMethod[method]
}

func (d *Driver) appendLine(file, format string, args ...any) {
	d.recordMu.Lock()
	defer d.recordMu.Unlock()
	f, err := os.OpenFile(filepath.Join(d.cfg.Dir, file), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		panic(err) // a test that cannot see what happened must not pass
	}
	defer f.Close()
	if _, err := fmt.Fprintf(f, format+"\n", args...); err != nil {
		panic(err)
	}
}

func (d *Driver) recordViolation(format string, args ...any) {
	d.appendLine("violations", time.Now().UTC().Format(time.RFC3339)+" "+format, args...)
}

func (d *Driver) readLines(file string) []string {
	b, err := os.ReadFile(filepath.Join(d.cfg.Dir, file))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		panic(err)
	}
	return strings.Split(strings.TrimSuffix(string(b), "\n"), "\n")
}

// Calls returns the received calls, each as "METHOD VOLUME".
func (d *Driver) Calls() []string { return d.readLines("calls") }

// Violations returns the recorded violations of the CSI specification.
func (d *Driver) Violations() []string { return d.readLines("violations") }

// volume is the metadata stored in volume.json.
type volume struct {
	ID       string
	Name     string // the name in the CreateVolume request
	Bytes    int64
	Block    bool
	Attached []string // IDs of nodes
	Inline   bool     // lives as long as its pod
	Snapshot string   // the ID of the source snapshot
}

func (d *Driver) volumeDir(id string) string { return filepath.Join(d.cfg.Dir, "volumes", id) }

func (d *Driver) volumeDataPath(id string) string { return filepath.Join(d.volumeDir(id), "data") }

func (d *Driver) loadVolume(id string) (*volume, error) {
	if id == "" || strings.ContainsAny(id, "/\x00") || strings.HasPrefix(id, ".") {
		return nil, status.Errorf(codes.InvalidArgument, "%q is no volume of this driver", id)
	}
	b, err := os.ReadFile(filepath.Join(d.volumeDir(id), "volume.json"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, status.Errorf(codes.NotFound, "there is no volume %s", id)
	}
	if err != nil {
		return nil, err
	}
	v := &volume{}
	return v, json.Unmarshal(b, v)
}

func (d *Driver) saveVolume(v *volume) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(d.volumeDir(v.ID), 0o755); err != nil {
		return err
	}
	path := filepath.Join(d.volumeDir(v.ID), "volume.json")
	if err := os.WriteFile(path+"~", b, 0o644); err != nil {
		return err
	}
	return os.Rename(path+"~", path)
}

// Make creates a volume, as CreateVolume does, for tests that need no provisioner.
func (d *Driver) Make(id string, bytes int64, block bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.createVolumeFiles(&volume{ID: id, Name: id, Bytes: bytes, Block: block})
}

func (d *Driver) createVolumeFiles(v *volume) error {
	if err := os.MkdirAll(d.volumeDir(v.ID), 0o755); err != nil {
		return err
	}
	if v.Block {
		f, err := os.OpenFile(d.volumeDataPath(v.ID), os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Truncate(v.Bytes), f.Close()); err != nil {
			return err
		}
	} else if err := os.MkdirAll(d.volumeDataPath(v.ID), 0o755); err != nil {
		return err
	}
	return d.saveVolume(v)
}

func (d *Driver) hasCapability(c csi.NodeServiceCapability_RPC_Type) bool {
	return !slices.Contains(d.cfg.Without, c)
}
