package peer

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
)

// className returns the name of a pool's StorageClass. It has a prefix if another provisioner uses the plain name.
func className(ctx context.Context, kube kubernetes.Interface, pool string) (name string, exists bool, _ error) {
	for _, name := range []string{pool, "ceph-" + pool} {
		class, err := kube.StorageV1().StorageClasses().Get(ctx, name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return name, false, nil
		}
		if err != nil || class.Provisioner == cephapi.Driver {
			return name, true, err
		}
	}
	return "", false, fmt.Errorf("the StorageClasses %[1]s and ceph-%[1]s belong to other provisioners: create a class of %s with the parameter pool: %[1]s", pool, cephapi.Driver)
}

// ensureClasses creates the CSIDriver and the StorageClasses if they are missing. Existing ones belong to the operator.
func (m *Manager) ensureClasses(ctx context.Context, c connection) error {
	kube, err := m.API.Client()
	if err != nil {
		return err
	}
	if _, err = kube.StorageV1().CSIDrivers().Get(ctx, cephapi.Driver, metav1.GetOptions{}); apierrors.IsNotFound(err) {
		_, err = kube.StorageV1().CSIDrivers().Create(ctx, &storagev1.CSIDriver{
			ObjectMeta: metav1.ObjectMeta{Name: cephapi.Driver},
			Spec:       storagev1.CSIDriverSpec{AttachRequired: new(true), FSGroupPolicy: new(storagev1.FileFSGroupPolicy)},
		}, metav1.CreateOptions{})
	}
	errs := []error{err}
	for _, pool := range []string{cephapi.Replicated, cephapi.Shared} {
		if _, err := c.pool(pool); err != nil {
			continue
		}
		name, exists, err := className(ctx, kube, pool)
		if err == nil && !exists {
			_, err = kube.StorageV1().StorageClasses().Create(ctx, &storagev1.StorageClass{
				ObjectMeta: metav1.ObjectMeta{Name: name}, Provisioner: cephapi.Driver, Parameters: map[string]string{disks.ParameterPool: pool},
				ReclaimPolicy: new(corev1.PersistentVolumeReclaimDelete), AllowVolumeExpansion: new(true),
			}, metav1.CreateOptions{})
		}
		errs = append(errs, err)
	}
	for i, err := range errs {
		if apierrors.IsAlreadyExists(err) { // The leader and a command may both create it.
			errs[i] = nil
		}
	}
	return errors.Join(errs...)
}

// deleteClasses deletes the CSIDriver and all its StorageClasses.
func deleteClasses(ctx context.Context, kube kubernetes.Interface) error {
	classes, err := kube.StorageV1().StorageClasses().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, class := range classes.Items {
		if class.Provisioner == cephapi.Driver {
			err = errors.Join(err, kube.StorageV1().StorageClasses().Delete(ctx, class.Name, metav1.DeleteOptions{}))
		}
	}
	if driverErr := kube.StorageV1().CSIDrivers().Delete(ctx, cephapi.Driver, metav1.DeleteOptions{}); !apierrors.IsNotFound(driverErr) {
		err = errors.Join(err, driverErr)
	}
	return err
}
