package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controllers/diskprovisioner"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const listVolumesTimeout = 10 * time.Second

var errNodeDeleted = errors.New("the Node does not exist")

func (r *volumeRestore) listVolumes(ctx context.Context, node string) ([]disks.VolumeInfo, error) {
	_, err := r.client.CoreV1().Nodes().Get(ctx, node, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, errNodeDeleted
	}
	if err != nil {
		return nil, err
	}
	request := r.client.CoreV1().RESTClient().Get().Resource("nodes").Name(node).SubResource("proxy").Suffix(disks.Path, "volumes")
	body, err := request.Timeout(listVolumesTimeout).DoRaw(ctx)
	if err != nil {
		return nil, err
	}
	var list disks.Volumes
	if err := json.Unmarshal(body, &list); err != nil {
		return nil, err
	}
	return list.Volumes, nil
}

// checkNode fails unless the node that --node names can fill a volume now.
func (r *volumeRestore) checkNode(ctx context.Context) error {
	node, err := r.client.CoreV1().Nodes().Get(ctx, r.node, metav1.GetOptions{})
	if err != nil {
		return err
	}
	if !kubenode.IsReady(node) {
		return fmt.Errorf("node %s is not ready", r.node)
	}
	return nil
}

// announceOtherSets says where the data is of each requested PVC whose backup has failed in the chosen set. After the
// loss of a host, the latest set lacks just the volumes that are needed.
func (r *volumeRestore) announceOtherSets(c *cobra.Command) {
	failed := slices.DeleteFunc(slices.Clone(r.set.Volumes), func(v sitebackup.Volume) bool {
		return v.Outcome != sitebackup.Failed || v.Namespace != r.objects.source.namespace || r.from != "" && v.Name != r.from
	})
	if len(failed) == 0 {
		return
	}
	list, err := hostapi.Call(c.Context(), admin, sitebackup.ListRoute, hostapi.None{})
	if err != nil {
		c.PrintErrf("warning: cannot search the other sets for the data that this one lacks: %v\n", err)
		return
	}
	for _, v := range failed {
		if id := newestSetWithData(list.Sets, v.Claim); id != "" {
			c.PrintErrf("This set lacks the data of PVC %s. The newest set that has it is %s.\n", v.Key(), id)
		} else {
			c.PrintErrf("This set lacks the data of PVC %s, and no undamaged set has it.\n", v.Key())
		}
	}
}

// newestSetWithData returns the ID of the newest undamaged set that has saved a PVC, or "".
func newestSetWithData(sets []sitebackup.SetInfo, claim sitebackup.Claim) string {
	var newest sitebackup.SetInfo
	for _, set := range sets {
		if _, err := restoreclaim.SavedVolume(set.Set, claim); err == nil && len(set.Damage) == 0 && set.Started.After(newest.Started) {
			newest = set
		}
	}
	return newest.ID
}

// missingVolumeCheck returns a function that fails unless a local PV's node confirms that it has the volume. It asks each
// node once.
func missingVolumeCheck(c *cobra.Command, list func(context.Context, string) ([]disks.VolumeInfo, error)) func(*corev1.PersistentVolume) error {
	volumes, failures := map[string][]disks.VolumeInfo{}, map[string]error{}
	return func(pv *corev1.PersistentVolume) error {
		node := diskprovisioner.Location(pv)
		if node == "" || node == disks.CephLocation {
			return nil
		}
		if _, asked := volumes[node]; !asked {
			volumes[node], failures[node] = list(c.Context(), node)
		}
		switch err := failures[node]; {
		case errors.Is(err, errNodeDeleted):
			return fmt.Errorf("its volume is on node %s, which is no longer in the cluster: join that host again", node)
		case err != nil:
			return fmt.Errorf("node %s does not confirm that it still has its volume (%w): bring that node back, "+
				"or run `controld node replace %[1]s`, which restores its volumes on another host", node, err)
		case !slices.ContainsFunc(volumes[node], func(v disks.VolumeInfo) bool { return v.Handle == pv.Spec.CSI.VolumeHandle }):
			return errors.New("its volume is missing from its node: mount the disk that holds it")
		}
		return nil
	}
}
