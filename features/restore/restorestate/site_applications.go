package restorestate

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/store"
)

// recordList is a RecordStore that supports only List.
type recordList struct {
	applications.RecordStore
	secrets []corev1.Secret
}

func (l recordList) List(context.Context) ([]corev1.Secret, error) { return l.secrets, nil }

// ApplicationManifests returns the manifests of the installed applications, by name. It continues after errors.
func ApplicationManifests(ctx context.Context, s *store.Store, keys Keyring) (map[string][]byte, error) {
	var list recordList
	read := func(kv *mvccpb.KeyValue) error {
		secret, err := keys.readRecord(ctx, kv)
		if err != nil {
			return err
		}
		list.secrets = append(list.secrets, *secret)
		return nil
	}
	errs := []error{forEachKey(s, systemSecretPrefix+recordNamePrefix, read), forEachKey(s, applicationPrefix, read)}
	records, err := applications.ListFrom(ctx, list)
	if err != nil {
		return nil, errors.Join(append(errs, err)...)
	}
	manifests := map[string][]byte{}
	for name, record := range records {
		if text, err := record.Manifests(); err != nil {
			errs = append(errs, fmt.Errorf("application %s: %w", name, err))
		} else if len(text) > 0 && applications.ValidName(name) == nil {
			manifests[name] = text
		}
	}
	return manifests, errors.Join(errs...)
}
