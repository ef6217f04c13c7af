package csi

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/version"

	"github.com/tripod-cluster/tripod/nodeagent/plugins"
)

// Driver is a client for the node service of one registered CSI driver.
type Driver struct {
	csi.NodeClient
	plugin  plugins.Plugin
	version *version.Version
	conn    *grpc.ClientConn

	mu                  sync.Mutex
	capabilities        []csi.NodeServiceCapability_RPC_Type
	capabilitiesFetched bool // whether capabilities has been fetched

	callsMu       sync.Mutex
	callsInFlight int  // the number of calls in progress
	closed        bool // close conn when callsInFlight reaches 0
}

func dial(p plugins.Plugin, v *version.Version) (*Driver, error) {
	d := &Driver{plugin: p, version: v}
	var err error
	if d.conn, err = plugins.Dial(p.Endpoint, grpc.WithUnaryInterceptor(d.trackCall)); err != nil {
		return nil, err
	}
	d.NodeClient = csi.NewNodeClient(d.conn)
	return d, nil
}

// trackCall is the gRPC interceptor that counts the calls in progress.
func (d *Driver) trackCall(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
	d.callsMu.Lock()
	d.callsInFlight++
	d.callsMu.Unlock()
	defer func() {
		d.callsMu.Lock()
		defer d.callsMu.Unlock()
		if d.callsInFlight--; d.callsInFlight == 0 && d.closed {
			_ = d.conn.Close()
		}
	}()
	return invoke(ctx, method, req, reply, conn, o...)
}

// close closes the connection once all calls in progress have finished. Cancelling a call could make the driver leave a
// partly formatted file system.
func (d *Driver) close() {
	d.callsMu.Lock()
	defer d.callsMu.Unlock()
	if d.closed = true; d.callsInFlight == 0 {
		_ = d.conn.Close()
	}
}

// Name returns the driver's name, as used in CSIDriver objects and PersistentVolumes.
func (d *Driver) Name() string { return d.plugin.Name }

// Can reports whether the driver has a node capability. The capabilities are fetched once per registration.
func (d *Driver) Can(ctx context.Context, c csi.NodeServiceCapability_RPC_Type) (bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.capabilitiesFetched {
		r, err := d.NodeGetCapabilities(ctx, &csi.NodeGetCapabilitiesRequest{})
		if err != nil {
			return false, fmt.Errorf("get the capabilities of CSI driver %s: %w", d.Name(), err)
		}
		d.capabilities = nil
		for _, c := range r.GetCapabilities() {
			d.capabilities = append(d.capabilities, c.GetRpc().GetType())
		}
		d.capabilitiesFetched = true
	}
	return slices.Contains(d.capabilities, c), nil
}

// AccessMode converts a PersistentVolume access mode to a CSI access mode. Only some drivers distinguish one writer on
// a node from several.
func (d *Driver) AccessMode(ctx context.Context, mode v1.PersistentVolumeAccessMode) (*csi.VolumeCapability_AccessMode, error) {
	multiWriter, err := d.Can(ctx, csi.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER)
	if err != nil {
		return nil, err
	}
	m := csi.VolumeCapability_AccessMode_UNKNOWN
	switch {
	case mode == v1.ReadOnlyMany:
		m = csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY
	case mode == v1.ReadWriteMany:
		m = csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER
	case mode == v1.ReadWriteOnce && multiWriter:
		m = csi.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER
	case mode == v1.ReadWriteOncePod && multiWriter:
		m = csi.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER
	case mode == v1.ReadWriteOnce, mode == v1.ReadWriteOncePod:
		m = csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER
	}
	return &csi.VolumeCapability_AccessMode{Mode: m}, nil
}

// nodeInfo is a driver's response to NodeGetInfo.
type nodeInfo struct {
	id         string
	maxVolumes int64 // 0 means no limit
	topology   map[string]string
}

func (d *Driver) nodeInfo(ctx context.Context) (nodeInfo, error) {
	r, err := d.NodeGetInfo(ctx, &csi.NodeGetInfoRequest{})
	if err != nil {
		return nodeInfo{}, fmt.Errorf("NodeGetInfo failed: %w", err)
	}
	if r.GetNodeId() == "" {
		return nodeInfo{}, fmt.Errorf("NodeGetInfo returned an empty node ID")
	}
	return nodeInfo{r.GetNodeId(), max(r.GetMaxVolumesPerNode(), 0), r.GetAccessibleTopology().GetSegments()}, nil
}

// IsFinalError reports whether err proves that the driver has finished the call. After a timeout or a broken
// connection, the operation may still succeed.
func IsFinalError(err error) bool {
	st, ok := status.FromError(err)
	if !ok {
		return false
	}
	switch st.Code() {
	case codes.Canceled, codes.DeadlineExceeded, codes.Unavailable, codes.ResourceExhausted, codes.Aborted:
		return false
	}
	return true
}
