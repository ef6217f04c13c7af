// Package driver implements the built-in CSI driver for local volumes (disks.Driver). It serves the node agent over a
// gRPC socket, and the control plane as JSON through the node API.
//
// The driver keeps no essential state in memory. The mount table shows what is staged and published, and the pools show
// which volumes exist, so any call may be the first one after a crash.
package driver

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tripod-cluster/tripod/api/disks"
)

// Socket is the path of the driver's gRPC socket, in the same directory as those of third-party drivers.
const Socket = "/var/lib/kubelet/plugins/" + disks.Driver + "/csi.sock"

// Config configures a Driver.
type Config struct {
	Node    string // the name of the Node
	Version string
	Pools   map[string]disks.Backend
	Log     *slog.Logger
}

// Driver implements the CSI identity, controller and node services.
type Driver struct {
	csi.UnimplementedIdentityServer
	csi.UnimplementedControllerServer
	csi.UnimplementedNodeServer
	cfg   Config
	locks disks.NameLocks // serializes staging and publishing per volume

	mu                     sync.Mutex
	missingVolumesByHandle map[string]string // the message for each
}

// New returns a driver for the configured pools.
func New(c Config) *Driver { return &Driver{cfg: c} }

// Listen creates a Unix socket that only root can use, and its directory if necessary.
func Listen(path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return nil, fmt.Errorf("socket of %s: %w", disks.Driver, err)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove the old socket of %s: %w", disks.Driver, err)
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("socket of %s: %w", disks.Driver, err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		l.Close()
		return nil, fmt.Errorf("socket of %s: %w", disks.Driver, err)
	}
	return l, nil
}

// Run serves the driver until ctx is cancelled, which also cancels the calls in progress.
func (d *Driver) Run(ctx context.Context, l net.Listener) error {
	s := grpc.NewServer(grpc.UnaryInterceptor(d.errorInterceptor))
	csi.RegisterIdentityServer(s, d)
	csi.RegisterControllerServer(s, d)
	csi.RegisterNodeServer(s, d)
	stop := context.AfterFunc(ctx, s.Stop)
	defer stop()
	if err := s.Serve(l); err != nil {
		return fmt.Errorf("%s: %w", disks.Driver, err)
	}
	return nil
}

func (d *Driver) errorInterceptor(ctx context.Context, req any, call *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	res, err := next(ctx, req)
	if err == nil {
		return res, nil
	}
	d.cfg.Log.Debug("CSI call failed", "call", call.FullMethod, "err", err)
	return nil, status.Error(grpcCode(err), err.Error())
}

// grpcCode returns the gRPC status code for an error.
func grpcCode(err error) codes.Code {
	if s, ok := status.FromError(err); ok { // such as Unimplemented
		return s.Code()
	}
	for c := codes.OK; c <= codes.Unauthenticated; c++ {
		if c.String() == string(disks.CodeOf(err)) {
			return c
		}
	}
	return codes.Internal
}

// pool returns the pool with the given name. An empty name selects the default pool.
func (d *Driver) pool(name string) (disks.Backend, error) {
	if name == "" {
		name = disks.DefaultPool
	}
	if b, ok := d.cfg.Pools[name]; ok {
		return b, nil
	}
	if len(d.cfg.Pools) == 0 {
		return nil, disks.Errorf(disks.FailedPrecondition, "node %s has no pools: storage.pools in noded.yaml is empty", d.cfg.Node)
	}
	return nil, disks.Errorf(disks.FailedPrecondition, "node %s has no pool %s (its pools: %s): see storage.pools in noded.yaml", d.cfg.Node, name, strings.Join(d.poolNames(), ", "))
}

func (d *Driver) poolNames() []string { return sortedKeys(d.cfg.Pools) }

func sortedKeys[T any](m map[string]T) []string { return slices.Sorted(maps.Keys(m)) }

// resolveHandle returns the pool of a volume or snapshot handle, and the name within that pool.
func (d *Driver) resolveHandle(handle string) (disks.Backend, string, error) {
	if handle == "" {
		return nil, "", disks.Errorf(disks.InvalidArgument, "the id is missing")
	}
	pool, name, err := disks.ParseHandle(handle)
	if err != nil {
		return nil, "", disks.Errorf(disks.NotFound, "%w", err)
	}
	b, err := d.pool(pool)
	return b, name, err
}

// sanitizeName converts a CSI name, which may be any string, to a name that is valid in a pool.
func sanitizeName(name string) (string, error) {
	if name == "" {
		return "", disks.Errorf(disks.InvalidArgument, "the name is missing")
	}
	if _, got, err := disks.ParseHandle(disks.Handle(disks.DefaultPool, name)); err == nil {
		return got, nil
	}
	sum := sha256.Sum256([]byte(name))
	return "named-" + hex.EncodeToString(sum[:16]), nil
}

// GetPluginInfo returns the driver's name and version.
func (d *Driver) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: disks.Driver, VendorVersion: d.cfg.Version}, nil
}

// GetPluginCapabilities returns the optional features that the driver supports.
func (d *Driver) GetPluginCapabilities(context.Context, *csi.GetPluginCapabilitiesRequest) (*csi.GetPluginCapabilitiesResponse, error) {
	service := func(t csi.PluginCapability_Service_Type) *csi.PluginCapability {
		return &csi.PluginCapability{Type: &csi.PluginCapability_Service_{Service: &csi.PluginCapability_Service{Type: t}}}
	}
	return &csi.GetPluginCapabilitiesResponse{Capabilities: []*csi.PluginCapability{
		service(csi.PluginCapability_Service_CONTROLLER_SERVICE), service(csi.PluginCapability_Service_VOLUME_ACCESSIBILITY_CONSTRAINTS),
		{Type: &csi.PluginCapability_VolumeExpansion_{VolumeExpansion: &csi.PluginCapability_VolumeExpansion{Type: csi.PluginCapability_VolumeExpansion_ONLINE}}},
	}}, nil
}

// Probe always succeeds. An unhealthy pool reports the problem in its own status.
func (d *Driver) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{}, nil
}
