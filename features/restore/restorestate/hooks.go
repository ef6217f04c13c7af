package restorestate

import (
	"context"
	"encoding/json"
	"errors"
	"path"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/store"
)

// An application's record is under applicationPrefix in a hardened cluster, and otherwise a Secret in kube-system.
const (
	applicationPrefix  = "/tripod/applications/"
	systemSecretPrefix = "/registry/secrets/kube-system/"
	recordNamePrefix   = "application-"
)

// hardenedRecord is a value under applicationPrefix.
type hardenedRecord struct {
	Annotations map[string]string `json:"annotations,omitempty"`
	Data        map[string][]byte `json:"data"`
}

// findRecord returns the stored record of an application, or nil.
func findRecord(s *store.Store, application string) *mvccpb.KeyValue {
	if kv := getKey(s, applicationPrefix+recordNamePrefix+application); kv != nil {
		return kv
	}
	return getKey(s, systemSecretPrefix+recordNamePrefix+application)
}

func isHardenedRecord(kv *mvccpb.KeyValue) bool {
	return strings.HasPrefix(string(kv.Key), applicationPrefix)
}

// keepFinishedHooks notes in each restored record which hooks and ordinary Jobs have run since the snapshot, and returns
// the names of the applications with such hooks.
func keepFinishedHooks(ctx context.Context, restored, replaced *store.Store, keys Keyring) (names []string, err error) {
	amend := func(kv *mvccpb.KeyValue) error {
		name := strings.TrimPrefix(path.Base(string(kv.Key)), recordNamePrefix)
		record, err := keys.readRecord(ctx, kv)
		latest, latestErr := keys.readRecord(ctx, findRecord(replaced, name))
		if err := errors.Join(err, latestErr); err != nil {
			return err
		}
		keptJobs := applications.KeepFinishedJobs(record, latest, func(job string) bool { return hasKey(replaced, jobPrefix+job) })
		if applications.KeepFinishedHooks(record, latest) {
			names = append(names, name)
		} else if !keptJobs {
			return nil
		}
		return keys.writeRecord(ctx, restored, kv, record)
	}
	err = forEachRecord(restored, amend)
	return names, err
}

// HoldUnfinishedApplications makes the applications that were being applied in the snapshot hold back the Jobs and pods
// that they have yet to create. It continues after errors.
func HoldUnfinishedApplications(ctx context.Context, restored *store.Store, keys Keyring) error {
	return forEachRecord(restored, func(kv *mvccpb.KeyValue) error {
		record, err := keys.readRecord(ctx, kv)
		if err != nil {
			return err
		}
		changed, err := applications.HoldUnfinishedChange(record)
		if err != nil || !changed {
			return err
		}
		return keys.writeRecord(ctx, restored, kv, record)
	})
}

func forEachRecord(s *store.Store, f func(*mvccpb.KeyValue) error) error {
	return errors.Join(forEachKey(s, applicationPrefix, f), forEachKey(s, systemSecretPrefix+recordNamePrefix, f))
}

// writeRecord stores the record that was read from kv in its place.
func (k Keyring) writeRecord(ctx context.Context, s *store.Store, kv *mvccpb.KeyValue, record *corev1.Secret) (err error) {
	var plain []byte
	if isHardenedRecord(kv) {
		plain, err = json.Marshal(hardenedRecord{record.Annotations, record.Data})
	} else {
		plain, err = marshalObject(record)
	}
	if err != nil {
		return err
	}
	return k.put(ctx, s, kv, plain)
}

// readRecord returns nil if kv is nil.
func (k Keyring) readRecord(ctx context.Context, kv *mvccpb.KeyValue) (*corev1.Secret, error) {
	if kv == nil {
		return nil, nil
	}
	plain, err := k.decrypt(ctx, kv)
	if err != nil {
		return nil, err
	}
	record := &corev1.Secret{}
	if isHardenedRecord(kv) {
		var stored hardenedRecord
		err = json.Unmarshal(plain, &stored)
		record.Name, record.Annotations, record.Data = path.Base(string(kv.Key)), stored.Annotations, stored.Data
	} else {
		_, _, err = scheme.Codecs.UniversalDeserializer().Decode(plain, nil, record)
	}
	if err != nil { // not wrapped: it may quote the manifests
		return nil, errors.New("the application's record is damaged")
	}
	return record, nil
}
