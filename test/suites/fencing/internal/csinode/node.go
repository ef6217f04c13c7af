package main

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// nodeServer is the CSI node service. Like most drivers, it never forces an unmount.
type nodeServer struct {
	csi.UnimplementedNodeServer
	node string

	mu      sync.Mutex
	clients map[string]*sshfsClient // by staging path
}

func (s *nodeServer) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: s.node}, nil
}

func (s *nodeServer) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	stage := &csi.NodeServiceCapability_RPC{Type: csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME}
	return &csi.NodeGetCapabilitiesResponse{Capabilities: []*csi.NodeServiceCapability{{Type: &csi.NodeServiceCapability_Rpc{Rpc: stage}}}}, nil
}

func (s *nodeServer) NodeStageVolume(ctx context.Context, r *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.clients[r.StagingTargetPath] == nil {
		client, err := mountSSHFS(ctx, net.JoinHostPort(r.VolumeContext["server"], r.VolumeContext["port"]), r.StagingTargetPath)
		if err != nil {
			return nil, err
		}
		s.clients[r.StagingTargetPath] = client
	}
	return &csi.NodeStageVolumeResponse{}, nil
}

func (s *nodeServer) NodeUnstageVolume(_ context.Context, r *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := unmount(r.StagingTargetPath); err != nil {
		return nil, err
	}
	if client := s.clients[r.StagingTargetPath]; client != nil {
		client.stop()
		delete(s.clients, r.StagingTargetPath)
	}
	return &csi.NodeUnstageVolumeResponse{}, nil
}

func (s *nodeServer) NodePublishVolume(_ context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if staged, err := isMounted(r.StagingTargetPath); !staged {
		return nil, errors.Join(errors.New("the volume is not staged"), err)
	}
	if published, err := isMounted(r.TargetPath); err != nil || published {
		return &csi.NodePublishVolumeResponse{}, err
	}
	if err := os.MkdirAll(r.TargetPath, 0o750); err != nil {
		return nil, err
	}
	return &csi.NodePublishVolumeResponse{}, unix.Mount(r.StagingTargetPath, r.TargetPath, "", unix.MS_BIND, "")
}

func (s *nodeServer) NodeUnpublishVolume(_ context.Context, r *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := unmount(r.TargetPath); err != nil {
		return nil, err
	}
	if err := os.Remove(r.TargetPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return &csi.NodeUnpublishVolumeResponse{}, nil
}

// isMounted reads only the mount table, because any access to the path blocks while the server is unreachable.
func isMounted(path string) (bool, error) {
	mounts, err := mountinfo.GetMounts(mountinfo.SingleEntryFilter(filepath.Clean(path)))
	return len(mounts) > 0, err
}

func unmount(path string) error {
	if mounted, err := isMounted(path); !mounted {
		return err
	}
	return os.NewSyscallError("unmount "+path, unix.Unmount(path, 0))
}
