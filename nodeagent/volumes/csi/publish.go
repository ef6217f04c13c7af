package csi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	authenticationv1 "k8s.io/api/authentication/v1"
	v1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/tripod-cluster/tripod/nodeagent/csi"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// target is where the driver publishes the volume to the pod.
func (m *Volumes) target(v volume) string {
	if v.block {
		return m.devicePublished(v.name, v.Pod.UID)
	}
	return filepath.Join(m.podDir(v.Pod.UID), "volumes", "kubernetes.io~csi", escape(v.name), "mount")
}

func (m *Volumes) place(v volume) kind.Place {
	return kind.Place{Path: m.target(v), Block: v.block, ReadOnly: v.readOnly(), Relabel: !v.block && !v.readOnly() && v.label == ""}
}

func (v volume) readOnly() bool {
	if v.PV == nil {
		return v.Source.CSI.ReadOnly != nil && *v.Source.CSI.ReadOnly
	}
	return v.ReadOnly
}

// podRecord is the directory with the record of what is published at a pod's target.
func (m *Volumes) podRecord(v volume) string {
	if v.block {
		return filepath.Join(m.podDir(v.Pod.UID), devices, "kubernetes.io~csi", escape(v.name))
	}
	return filepath.Dir(m.target(v))
}

// answered says whether the driver has published the volume to the pod, and nothing
// remains to be done.
func (m *Volumes) answered(v volume) (bool, error) {
	r, err := readRecord(m.podRecord(v))
	return err == nil && r[done] != "" && m.standing(m.target(v)), err
}

// publish has the driver show the volume to the pod.
func (m *Volumes) publish(ctx context.Context, d *csi.Driver, about *storagev1.CSIDriver, v volume, at attachment) error {
	dir, target := m.podRecord(v), m.target(v)
	old, err := readRecord(dir)
	if err != nil {
		return err
	}
	timed, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
	defer cancel()
	req, err := m.request(timed, d, about, v, at)
	if err != nil {
		return err
	}
	r := record{specVolID: v.name, volumeHandle: v.handle, driverName: v.driver, nodeName: m.cfg.Node,
		lifecycle: string(storagev1.VolumeLifecyclePersistent), attachmentID: attachmentName(v.handle, v.driver, m.cfg.Node)}
	if v.label != "" {
		r[seLinux] = v.label
	}
	if v.PV == nil {
		r[lifecycle] = string(storagev1.VolumeLifecycleEphemeral)
	}
	if err := m.begin(v, dir, target, r, old); err != nil {
		return err
	}
	if v.block {
		if err := makeDirs(filepath.Dir(target)); err != nil {
			return err
		}
	}
	if _, err := d.NodePublishVolume(timed, req); err != nil {
		if m.failed(target, err) {
			err = errors.Join(err, m.forgetPublished(v.block, dir, target))
		}
		return fmt.Errorf("driver %s: %w", v.driver, err)
	}
	if group := req.VolumeCapability.GetMount().GetVolumeMountGroup(); group == "" && m.owns(about, v) {
		if err := m.cfg.Own(v.Volume, target); err != nil {
			return fmt.Errorf("applyFSGroup failed for vol %s: %w", v.handle, err)
		}
	}
	if err := m.grow(ctx, d, v); err != nil {
		return err
	}
	return m.succeeded(dir, target, r)
}

// request is what the driver is asked for to publish the volume to the pod.
func (m *Volumes) request(ctx context.Context, d *csi.Driver, about *storagev1.CSIDriver, v volume, at attachment) (*spec.NodePublishVolumeRequest, error) {
	req := &spec.NodePublishVolumeRequest{VolumeId: v.handle, PublishContext: at.metadata, TargetPath: m.target(v), Readonly: v.readOnly(), VolumeContext: map[string]string{}}
	var err error
	if req.VolumeCapability, err = m.capability(ctx, d, v); err != nil {
		return nil, err
	}
	var ref *v1.SecretReference
	if v.PV == nil {
		maps.Copy(req.VolumeContext, v.Source.CSI.VolumeAttributes)
		if s := v.Source.CSI.NodePublishSecretRef; s != nil {
			ref = &v1.SecretReference{Namespace: v.Pod.Namespace, Name: s.Name}
		}
	} else {
		maps.Copy(req.VolumeContext, v.PV.Spec.CSI.VolumeAttributes)
		ref = v.PV.Spec.CSI.NodePublishSecretRef
		stages, err := d.Can(ctx, spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME)
		if err != nil {
			return nil, err
		}
		if stages {
			req.StagingTargetPath = m.stagingTarget(v)
		}
	}
	if req.Secrets, err = m.secret(ctx, ref, "nodePublishSecretRef"); err != nil {
		return nil, err
	}
	if about == nil {
		return req, nil
	}
	if about.Spec.PodInfoOnMount != nil && *about.Spec.PodInfoOnMount {
		maps.Copy(req.VolumeContext, map[string]string{
			"csi.storage.k8s.io/pod.name":            v.Pod.Name,
			"csi.storage.k8s.io/pod.namespace":       v.Pod.Namespace,
			"csi.storage.k8s.io/pod.uid":             string(v.Pod.UID),
			"csi.storage.k8s.io/serviceAccount.name": v.Pod.Spec.ServiceAccountName,
			"csi.storage.k8s.io/ephemeral":           strconv.FormatBool(v.PV == nil),
		})
	}
	if len(about.Spec.TokenRequests) > 0 && !v.block {
		tokens, err := m.tokens(ctx, v.Pod, about.Spec.TokenRequests)
		if err != nil {
			return nil, err
		}
		to := req.VolumeContext
		if about.Spec.ServiceAccountTokenInSecrets != nil && *about.Spec.ServiceAccountTokenInSecrets {
			if req.Secrets == nil {
				req.Secrets = map[string]string{}
			}
			to = req.Secrets
		}
		to["csi.storage.k8s.io/serviceAccount.tokens"] = tokens
	}
	return req, nil
}

// tokens are those of the pod's service account that the driver asks for, by audience.
func (m *Volumes) tokens(ctx context.Context, pod *v1.Pod, requests []storagev1.TokenRequest) (string, error) {
	out := map[string]authenticationv1.TokenRequestStatus{}
	for _, r := range requests {
		t, err := m.cfg.Token(ctx, pod, r.Audience, r.ExpirationSeconds)
		if err != nil {
			return "", fmt.Errorf("token of service account %s for audience %q: %w", pod.Spec.ServiceAccountName, r.Audience, err)
		}
		out[r.Audience] = t
	}
	b, err := json.Marshal(out)
	return string(b), err
}

// owns says whether the node gives the files to the pod's fsGroup, by the driver's policy.
func (m *Volumes) owns(about *storagev1.CSIDriver, v volume) bool {
	if v.block || v.readOnly() || v.Pod.Spec.SecurityContext == nil || v.Pod.Spec.SecurityContext.FSGroup == nil {
		return false
	}
	policy := storagev1.ReadWriteOnceWithFSTypeFSGroupPolicy
	if about != nil && about.Spec.FSGroupPolicy != nil {
		policy = *about.Spec.FSGroupPolicy
	}
	switch policy {
	case storagev1.NoneFSGroupPolicy:
		return false
	case storagev1.FileFSGroupPolicy:
		return true
	}
	if v.PV == nil {
		return v.Source.CSI.FSType != nil && *v.Source.CSI.FSType != ""
	}
	return v.PV.Spec.CSI.FSType != "" && (slices.Contains(v.PV.Spec.AccessModes, v1.ReadWriteOnce) || slices.Contains(v.PV.Spec.AccessModes, v1.ReadWriteOncePod))
}

// unpublish has the driver take back what a pod has.
func (m *Volumes) unpublish(ctx context.Context, h held) error {
	if h.record == nil {
		return m.forgetPublished(h.block, h.dir, h.target)
	}
	return m.inTurn(ctx, h.key(), func(ctx context.Context) error {
		if m.cfg.Drivers == nil {
			return errors.Join(mounts.Unmount(ctx, h.target, m.cfg.Timeout), m.forgetPublished(h.block, h.dir, h.target))
		}
		d, err := m.cfg.Drivers.Get(h.record[driverName])
		if err != nil {
			return err
		}
		if r, err := readRecord(h.dir); err != nil || r == nil { // an earlier call has finished meanwhile
			return err
		}
		// If the pod starts again, after a shutdown that was called off, it has to wait for this call and publish again.
		// A disk that is too full for this record must not keep the volume here.
		unfinished := maps.Clone(h.record)
		unfinished[done] = ""
		noted := unfinished.write(h.dir)
		ctx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
		defer cancel()
		if _, err := d.NodeUnpublishVolume(ctx, &spec.NodeUnpublishVolumeRequest{VolumeId: h.record[volumeHandle], TargetPath: h.target}); err != nil {
			return errors.Join(fmt.Errorf("UnmountVolume.TearDown failed for volume %q: driver %s: %w", h.record[specVolID], d.Name(), err), noted)
		}
		return m.forgetPublished(h.block, h.dir, h.target)
	})
}

// forgetPublished removes what was noted of a volume that a pod has not any more.
func (m *Volumes) forgetPublished(block bool, dir, target string) error {
	m.forget(target)
	if !block {
		return removeTarget(target)
	}
	return m.removePodDevice(dir, target)
}
