// Package peer serves `controld volume`. It keeps no state: the trash of each node is on its disks, and that of Ceph in
// Ceph.
package peer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controllers/diskprovisioner"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/disks/trashapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const listTimeout = 20 * time.Second

// Trash reaches the deleted volumes on all nodes and on Ceph.
type Trash struct {
	*feature.Peer
	Ceph diskprovisioner.Ceph
}

func (t Trash) connect() (site, error) {
	if t.Identity.Alone {
		return site{}, errors.New("a test restore must not use the volumes of the production cluster")
	}
	client, err := t.API.Client()
	if err != nil {
		return site{}, err
	}
	return site{client: client, storage: diskprovisioner.WithCeph(diskprovisioner.Proxy(client.CoreV1().RESTClient()), t.Ceph)}, nil
}

// List asks every node, and Ceph.
func (t Trash) List(ctx context.Context, query trashapi.Query) (trashapi.Listing, error) {
	s, err := t.connect()
	if err != nil {
		return trashapi.Listing{}, err
	}
	nodes, synced := t.SyncedNodes()
	if !synced {
		return trashapi.Listing{}, errors.New("this peer does not know the nodes yet: see `controld status`, and try again")
	}
	return s.list(ctx, nodes, query.Namespace), nil
}

// Feature returns the routes.
func (t Trash) Feature() feature.Feature {
	return feature.Feature{Routes: []hostapi.Handler{
		hostapi.Handle(trashapi.ListRoute, t.List),
		hostapi.Handle(trashapi.UndeleteRoute, func(ctx context.Context, request trashapi.UndeleteRequest) (*corev1.PersistentVolume, error) {
			s, err := t.connect()
			if err != nil {
				return nil, err
			}
			return s.undelete(ctx, request)
		}),
		hostapi.Handle(trashapi.EraseRoute, hostapi.NoResponse(func(ctx context.Context, v trashapi.Volume) error {
			s, err := t.connect()
			if err != nil {
				return err
			}
			return s.erase(ctx, v)
		})),
	}}
}

// trashes has the trash of each location.
type trashes interface {
	Trash(location string) disks.Trash
}

type site struct {
	client  kubernetes.Interface
	storage trashes
}

func (s site) list(ctx context.Context, nodes []*corev1.Node, namespace string) trashapi.Listing {
	listing := trashapi.Listing{Volumes: []trashapi.Volume{}, Unread: map[string]string{}, Nodes: []string{}}
	locations := append(hostclient.Nodes(nodes), hostclient.Host{Name: disks.CephLocation})
	read := func(ctx context.Context, h hostclient.Host) ([]disks.TrashedVolume, error) {
		if h.Node != nil && !kubenode.IsReady(h.Node) {
			return nil, errors.New("the node is not ready")
		}
		volumes, err := s.storage.Trash(h.Name).Trashed(ctx)
		if status.Code(err) == codes.Unimplemented { // The node runs kubelet, or a release without a trash.
			return nil, nil
		}
		return volumes, err
	}
	for _, r := range hostclient.FanOut(ctx, locations, hostclient.Limits{Timeout: listTimeout}, read) {
		if r.Host.Node != nil {
			listing.Nodes = append(listing.Nodes, r.Host.Name)
		}
		if r.Err != nil {
			listing.Unread[r.Host.Name] = health.Printable(status.Convert(r.Err).Message())
		}
		for _, v := range r.Value {
			_, _, err := disks.ParseHandle(v.Handle)
			if err == nil && (namespace == "" || strings.HasPrefix(v.Claim, namespace+"/")) {
				listing.Volumes = append(listing.Volumes, trashapi.Volume{Location: r.Host.Name, TrashedVolume: v})
			}
		}
	}
	slices.SortStableFunc(listing.Volumes, func(a, b trashapi.Volume) int { return a.Deleted.Compare(b.Deleted) })
	return listing
}

// undelete creates the PV first. If it is interrupted, the provisioner takes the volume of that PV out of the trash.
func (s site) undelete(ctx context.Context, request trashapi.UndeleteRequest) (*corev1.PersistentVolume, error) {
	v, api := request.Volume, s.client.CoreV1().PersistentVolumes()
	wanted := diskprovisioner.UndeletedPV(v.Location, v.TrashedVolume, request.Namespace, request.Claim)
	pv, err := api.Create(ctx, wanted, metav1.CreateOptions{})
	isNew := err == nil
	if apierrors.IsAlreadyExists(err) {
		pv, err = s.reservedPV(ctx, wanted)
	}
	if err != nil {
		return nil, fmt.Errorf("create PersistentVolume %s: %w", wanted.Name, err)
	}
	err = s.storage.Trash(v.Location).Undelete(ctx, v.Handle)
	if err == nil {
		return pv, nil
	}
	code, failure := status.Code(err), errors.New(status.Convert(err).Message())
	if isNew && (code == codes.NotFound || code == codes.ResourceExhausted || code == codes.FailedPrecondition) {
		return nil, errors.Join(failure, api.Delete(ctx, pv.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(pv.UID))}))
	}
	return nil, failure
}

// reservedPV returns the PV that an earlier attempt has created.
func (s site) reservedPV(ctx context.Context, wanted *corev1.PersistentVolume) (*corev1.PersistentVolume, error) {
	pv, err := s.client.CoreV1().PersistentVolumes().Get(ctx, wanted.Name, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}
	if diskprovisioner.Location(pv) != diskprovisioner.Location(wanted) || pv.Spec.CSI.VolumeHandle != wanted.Spec.CSI.VolumeHandle {
		return nil, errors.New("another volume has that name: delete its PersistentVolume first")
	}
	ref, wantedRef := pv.Spec.ClaimRef, wanted.Spec.ClaimRef
	switch {
	case pv.DeletionTimestamp != nil, pv.Status.Phase == corev1.VolumeReleased && ref != nil && ref.UID != "":
		return nil, errors.New("its deletion has not finished: try again in a moment")
	case ref == nil || ref.Namespace != wantedRef.Namespace || ref.Name != wantedRef.Name:
		return nil, errors.New("it exists already, and is not reserved for that PVC: see `kubectl get pv`")
	}
	return pv, nil
}

// erase refuses a volume that a restore of the cluster has given its PV back.
func (s site) erase(ctx context.Context, v trashapi.Volume) error {
	list, err := s.client.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list the PersistentVolumes: %w", err)
	}
	for i := range list.Items {
		pv := &list.Items[i]
		if diskprovisioner.Location(pv) == v.Location && pv.Spec.CSI.VolumeHandle == v.Handle && diskprovisioner.IsWanted(pv) {
			return fmt.Errorf("PersistentVolume %s needs the volume: delete its PVC first", pv.Name)
		}
	}
	if err := s.storage.Trash(v.Location).Erase(ctx, v.Handle); err != nil {
		return errors.New(status.Convert(err).Message())
	}
	return nil
}
