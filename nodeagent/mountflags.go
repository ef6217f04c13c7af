package nodeagent

import (
	"context"
	"encoding/json"
	"fmt"
	"path"
	"time"

	containersapi "github.com/containerd/containerd/api/services/containers/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"
	v1 "k8s.io/api/core/v1"
)

// restrictMounts enforces the nosuid, nodev and noexec options of PersistentVolumes in a container that has been
// created but not started. runc clears the flags of a bind mount that the OCI specification does not repeat, and CRI
// has no field for them, so they are added through containerd's own API.
func (w *worker) restrictMounts(ctx context.Context, pod *v1.Pod, c *v1.Container, id string) error {
	flags := w.deps.volumes.MountRestrictions(pod, c)
	if len(flags) == 0 {
		return nil
	}
	err := addMountOptions(ctx, w.deps.runtime.Conn(), id, flags)
	if grpcstatus.Code(err) == codes.Unimplemented {
		w.recordWarningEvent(pod, "NotEnforced", "The mount options nosuid, nodev and noexec of PersistentVolumes may not be enforced in containers: the container runtime is not containerd")
		return nil
	}
	if err != nil {
		return fmt.Errorf("apply the mountOptions of PersistentVolumes to container %s: %w", c.Name, err)
	}
	return nil
}

// addMountOptions appends options, given by mount destination, to the mounts in a container's OCI specification.
func addMountOptions(ctx context.Context, conn grpc.ClientConnInterface, id string, options map[string][]string) error {
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(ctx, "containerd-namespace", "k8s.io"), time.Minute)
	defer cancel()
	containers := containersapi.NewContainersClient(conn)
	got, err := containers.Get(ctx, &containersapi.GetContainerRequest{ID: id})
	if err != nil {
		return err
	}
	old := got.GetContainer().GetSpec()
	// Raw messages keep the fields of newer specifications, and 64-bit numbers, as they are.
	var spec map[string]json.RawMessage
	var mounts []map[string]json.RawMessage
	if err := json.Unmarshal(old.GetValue(), &spec); err != nil {
		return fmt.Errorf("read the OCI specification: %w", err)
	}
	if err := json.Unmarshal(spec["mounts"], &mounts); err != nil {
		return fmt.Errorf("read the mounts of the OCI specification: %w", err)
	}
	for _, m := range mounts {
		var destination string
		var have []string
		if err := json.Unmarshal(m["destination"], &destination); err != nil {
			return fmt.Errorf("read a mount of the OCI specification: %w", err)
		}
		add := options[path.Clean(destination)]
		if len(add) == 0 {
			continue
		}
		if err := json.Unmarshal(m["options"], &have); err != nil {
			return fmt.Errorf("read the options of the mount at %s: %w", destination, err)
		}
		if m["options"], err = json.Marshal(append(have, add...)); err != nil {
			return err
		}
	}
	if spec["mounts"], err = json.Marshal(mounts); err != nil {
		return err
	}
	value, err := json.Marshal(spec)
	if err != nil {
		return err
	}
	_, err = containers.Update(ctx, &containersapi.UpdateContainerRequest{
		Container:  &containersapi.Container{ID: id, Spec: &anypb.Any{TypeUrl: old.GetTypeUrl(), Value: value}},
		UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"spec"}},
	})
	return err
}
