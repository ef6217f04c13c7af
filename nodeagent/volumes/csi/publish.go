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

// publishTargetPath returns the path at which the driver publishes the volume for the pod.
func (m *Volumes) publishTargetPath(v volume) string {
	if v.rawBlock {
		return m.devicePublishPath(v.name, v.Pod.UID)
	}
	return filepath.Join(m.podDir(v.Pod.UID), "volumes", "kubernetes.io~csi", escapePathComponent(v.name), "mount")
}

func (m *Volumes) location(v volume) kind.Location {
	return kind.Location{Path: m.publishTargetPath(v), Block: v.rawBlock, ReadOnly: v.readOnly(), Relabel: !v.rawBlock && !v.readOnly() && v.seLinuxLabel == ""}
}

func (v volume) readOnly() bool {
	if v.PV == nil {
		return v.Source.CSI.ReadOnly != nil && *v.Source.CSI.ReadOnly
	}
	return v.ReadOnly
}

// podRecordDir returns the directory that holds the pod's record of the volume.
func (m *Volumes) podRecordDir(v volume) string {
	if v.rawBlock {
		return filepath.Join(m.podDir(v.Pod.UID), volumeDevicesDir, "kubernetes.io~csi", escapePathComponent(v.name))
	}
	return filepath.Dir(m.publishTargetPath(v))
}

// isPublished reports whether the volume is published to the pod and its setup is complete.
func (m *Volumes) isPublished(v volume) (bool, error) {
	r, err := readRecord(m.podRecordDir(v))
	return err == nil && r[keyOperationDone] != "" && m.stillMounted(m.publishTargetPath(v)), err
}

// publish calls NodePublishVolume, and then applies the fsGroup and any pending expansion.
func (m *Volumes) publish(ctx context.Context, d *csi.Driver, csiDriver *storagev1.CSIDriver, v volume, at attachment) error {
	dir, target := m.podRecordDir(v), m.publishTargetPath(v)
	old, err := readRecord(dir)
	if err != nil {
		return err
	}
	callCtx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
	defer cancel()
	req, err := m.publishRequest(callCtx, d, csiDriver, v, at)
	if err != nil {
		return err
	}
	r := record{keySpecVolID: v.name, keyVolumeHandle: v.handle, keyDriverName: v.driver, keyNodeName: m.cfg.Node,
		keyLifecycleMode: string(storagev1.VolumeLifecyclePersistent), keyAttachmentID: attachmentName(v.handle, v.driver, m.cfg.Node)}
	if v.seLinuxLabel != "" {
		r[keySELinuxContext] = v.seLinuxLabel
	}
	if v.PV == nil {
		r[keyLifecycleMode] = string(storagev1.VolumeLifecycleEphemeral)
	}
	if err := m.writeRecordBeforeDriverCall(v, dir, target, r, old); err != nil {
		return err
	}
	if v.rawBlock {
		if err := makeDirs(filepath.Dir(target)); err != nil {
			return err
		}
	}
	if _, err := d.NodePublishVolume(callCtx, req); err != nil {
		if m.failureLeftNothingAtTarget(target, err) {
			err = errors.Join(err, m.removePublishTargetAndRecord(v.rawBlock, dir, target))
		}
		return fmt.Errorf("driver %s: %w", v.driver, err)
	}
	if group := req.VolumeCapability.GetMount().GetVolumeMountGroup(); group == "" && m.shouldApplyFSGroup(csiDriver, v) {
		if err := m.cfg.Own(v.Volume, target); err != nil {
			return fmt.Errorf("applyFSGroup failed for vol %s: %w", v.handle, err)
		}
	}
	if err := m.expandIfNeeded(ctx, d, v); err != nil {
		return err
	}
	return m.recordSuccess(dir, target, r)
}

// publishRequest builds the NodePublishVolume request for the volume.
func (m *Volumes) publishRequest(ctx context.Context, d *csi.Driver, csiDriver *storagev1.CSIDriver, v volume, at attachment) (*spec.NodePublishVolumeRequest, error) {
	req := &spec.NodePublishVolumeRequest{VolumeId: v.handle, PublishContext: at.metadata, TargetPath: m.publishTargetPath(v), Readonly: v.readOnly(), VolumeContext: map[string]string{}}
	var err error
	if req.VolumeCapability, err = m.volumeCapability(ctx, d, v); err != nil {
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
	if req.Secrets, err = m.getSecretData(ctx, ref, "nodePublishSecretRef"); err != nil {
		return nil, err
	}
	if csiDriver == nil {
		return req, nil
	}
	if csiDriver.Spec.PodInfoOnMount != nil && *csiDriver.Spec.PodInfoOnMount {
		maps.Copy(req.VolumeContext, map[string]string{
			"csi.storage.k8s.io/pod.name":            v.Pod.Name,
			"csi.storage.k8s.io/pod.namespace":       v.Pod.Namespace,
			"csi.storage.k8s.io/pod.uid":             string(v.Pod.UID),
			"csi.storage.k8s.io/serviceAccount.name": v.Pod.Spec.ServiceAccountName,
			"csi.storage.k8s.io/ephemeral":           strconv.FormatBool(v.PV == nil),
		})
	}
	if len(csiDriver.Spec.TokenRequests) > 0 && !v.rawBlock {
		tokens, err := m.serviceAccountTokensJSON(ctx, v.Pod, csiDriver.Spec.TokenRequests)
		if err != nil {
			return nil, err
		}
		to := req.VolumeContext
		if csiDriver.Spec.ServiceAccountTokenInSecrets != nil && *csiDriver.Spec.ServiceAccountTokenInSecrets {
			if req.Secrets == nil {
				req.Secrets = map[string]string{}
			}
			to = req.Secrets
		}
		to["csi.storage.k8s.io/serviceAccount.tokens"] = tokens
	}
	return req, nil
}

// serviceAccountTokensJSON returns the service account tokens that the driver requests, as JSON keyed by audience.
func (m *Volumes) serviceAccountTokensJSON(ctx context.Context, pod *v1.Pod, requests []storagev1.TokenRequest) (string, error) {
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

// shouldApplyFSGroup reports whether the driver's fsGroupPolicy requires the node to apply the pod's fsGroup.
func (m *Volumes) shouldApplyFSGroup(csiDriver *storagev1.CSIDriver, v volume) bool {
	if v.rawBlock || v.readOnly() || v.Pod.Spec.SecurityContext == nil || v.Pod.Spec.SecurityContext.FSGroup == nil {
		return false
	}
	policy := storagev1.ReadWriteOnceWithFSTypeFSGroupPolicy
	if csiDriver != nil && csiDriver.Spec.FSGroupPolicy != nil {
		policy = *csiDriver.Spec.FSGroupPolicy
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

// unpublish calls NodeUnpublishVolume and removes the pod's record of the volume.
func (m *Volumes) unpublish(ctx context.Context, h podVolume) error {
	if h.record == nil {
		return m.removePublishTargetAndRecord(h.rawBlock, h.recordDir, h.targetPath)
	}
	return m.withVolumeLock(ctx, h.volumeKey(), func(ctx context.Context) error {
		if m.cfg.Drivers == nil {
			return errors.Join(mounts.Unmount(ctx, h.targetPath, m.cfg.Timeout), m.removePublishTargetAndRecord(h.rawBlock, h.recordDir, h.targetPath))
		}
		d, err := m.cfg.Drivers.Get(h.record[keyDriverName])
		if err != nil {
			return err
		}
		if r, err := readRecord(h.recordDir); err != nil || r == nil { // an earlier call has finished meanwhile
			return err
		}
		// Mark the record as incomplete, so that a pod that restarts after a cancelled shutdown waits for this call and
		// publishes again. Continue even if the disk is too full to write the record.
		unfinished := maps.Clone(h.record)
		unfinished[keyOperationDone] = ""
		recordErr := unfinished.write(h.recordDir)
		ctx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
		defer cancel()
		if _, err := d.NodeUnpublishVolume(ctx, &spec.NodeUnpublishVolumeRequest{VolumeId: h.record[keyVolumeHandle], TargetPath: h.targetPath}); err != nil {
			return errors.Join(fmt.Errorf("UnmountVolume.TearDown failed for volume %q: driver %s: %w", h.record[keySpecVolID], d.Name(), err), recordErr)
		}
		return m.removePublishTargetAndRecord(h.rawBlock, h.recordDir, h.targetPath)
	})
}

// removePublishTargetAndRecord removes the target path and the record of an unpublished volume.
func (m *Volumes) removePublishTargetAndRecord(block bool, dir, target string) error {
	m.forgetTargetPath(target)
	if !block {
		return removeTarget(target)
	}
	return m.removePodDevice(dir, target)
}
