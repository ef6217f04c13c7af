package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/controllers/diskprovisioner"
	"github.com/tripod-cluster/tripod/features/disks/trashapi"
	"github.com/tripod-cluster/tripod/features/restore"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	// deletionWait is how long a command waits for the volumes of deleted PVCs to reach the trash.
	deletionWait = 30 * time.Second
	bindingWait  = time.Minute
	volumePoll   = 250 * time.Millisecond
)

// undeletion is `controld volume undelete`.
type undeletion struct {
	namespace, claim, volume string

	client   kubernetes.Interface
	list     func(ctx context.Context, namespace string) (trashapi.Listing, error)
	undelete func(context.Context, trashapi.UndeleteRequest) (*corev1.PersistentVolume, error)
}

// undeletedClaim is the result of `controld volume undelete`.
type undeletedClaim struct {
	Namespace        string `json:"namespace"`
	Claim            string `json:"claim"`
	PersistentVolume string `json:"persistentVolume"`
}

func undeleteVolume(ctx context.Context, request trashapi.UndeleteRequest) (*corev1.PersistentVolume, error) {
	return hostapi.Call(ctx, admin, trashapi.UndeleteRoute, request)
}

func volumeUndeleteCommand() *cobra.Command {
	u := undeletion{list: listTrash, undelete: undeleteVolume}
	c := cli.Changing(&cobra.Command{
		Use:   "undelete PVC",
		Short: "Bring a deleted PVC back with its data",
		Long: `Take the volume of a deleted PVC out of the trash, and create the PVC again. It
has its old size, class and access modes. Under its old name, it also has its
labels and annotations.

To bring back a deleted namespace with all its objects and volumes, use
` + "`controld snapshot restore SNAPSHOT --namespace NAME`" + ` instead.`,
		Example: `  controld volume undelete data -n shop

  # Give a volume to a PVC of another name, because the old name is in use
  controld volume undelete data-old -n shop --volume VOLUME`,
		ValidArgsFunction: cli.Values(),
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if u.claim = args[0]; len(validation.IsDNS1123Subdomain(u.claim)) > 0 {
				return fmt.Errorf("%q is not the name of a PVC: take it from the column PVC of `controld volume trash`, and pass its namespace with -n", u.claim)
			}
			if err := restore.CheckName(u.namespace); err != nil {
				return err
			}
			if c.Flags().Changed("volume") && u.volume == "" {
				return errors.New("--volume is empty: give it a value, or leave it out")
			}
			var err error
			if u.client, err = adminClient(); err != nil {
				return err
			}
			pv, err := u.run(c.Context())
			if err != nil {
				return err
			}
			if err := u.awaitBinding(c.Context()); err != nil {
				return err
			}
			result := undeletedClaim{Namespace: u.namespace, Claim: u.claim, PersistentVolume: pv.Name}
			return cli.Print(c, result, cli.Text("PVC %s/%s is bound to its volume %s, with the data as it was when it was deleted.\n", u.namespace, u.claim, pv.Name))
		},
	})
	c.Flags().StringVarP(&u.namespace, "namespace", "n", metav1.NamespaceDefault, "namespace of the PVC")
	c.Flags().StringVar(&u.volume, "volume", "", "volume to take, if the trash has several of this PVC, or the PVC gets a new name")
	cli.CompleteFlag(c, "volume", completeTrashedVolumes)
	cli.AddOutputFlag(c)
	return c
}

func adminClient() (kubernetes.Interface, error) {
	config, err := adminRESTConfig()
	if err != nil {
		return nil, err
	}
	config.QPS, config.Burst, config.Timeout = 200, 200, time.Minute
	return kubernetes.NewForConfig(config)
}

// run changes nothing unless the PVC can be created.
func (u undeletion) run(ctx context.Context) (*corev1.PersistentVolume, error) {
	v, err := u.findVolume(ctx)
	if err != nil {
		return nil, err
	}
	planned := diskprovisioner.UndeletedPV(v.Location, v.TrashedVolume, u.namespace, u.claim)
	exists, err := u.checkClaim(ctx, v, planned)
	if err != nil {
		return nil, err
	}
	pv, err := u.undelete(ctx, trashapi.UndeleteRequest{Volume: v, Namespace: u.namespace, Claim: u.claim})
	if err != nil || exists {
		return pv, err
	}
	if _, err := u.client.CoreV1().PersistentVolumeClaims(u.namespace).Create(ctx, claimFor(pv), metav1.CreateOptions{}); err != nil {
		return nil, fmt.Errorf("PersistentVolume %s has the data, but its PVC cannot be created: %w: correct that, and run the command again", pv.Name, err)
	}
	return pv, nil
}

// findVolume also finds a volume whose PV an interrupted run has created.
func (u undeletion) findVolume(ctx context.Context) (trashapi.Volume, error) {
	volumes, err := awaitDeletions(ctx, u.client, u.namespace, u.claim)
	if err != nil {
		return trashapi.Volume{}, err
	}
	listing, err := u.list(ctx, "")
	if err != nil {
		return trashapi.Volume{}, err
	}
	for _, pv := range volumes {
		v := describeReservedPV(pv)
		isListed := slices.ContainsFunc(listing.Volumes, func(other trashapi.Volume) bool { return other.ID() == v.ID() })
		switch {
		case isListed:
		case pv.Spec.ClaimRef.UID == "":
			listing.Volumes = append(listing.Volumes, v)
		case u.volume == "" && pv.Status.Phase == corev1.VolumeReleased:
			return trashapi.Volume{}, fmt.Errorf("the volume of PVC %s is not in the trash, because its PersistentVolume %s still exists: "+
				"see `kubectl describe pv %[2]s`; to use it now, run `kubectl patch pv %[2]s -p '{\"spec\":{\"claimRef\":{\"uid\":null}}}'`, and repeat this command",
				u.key(), pv.Name)
		}
	}
	if u.volume != "" {
		return findTrashedByName(listing, u.volume)
	}
	v, err := findTrashed(listing, "volume of PVC "+u.key(), func(v trashapi.Volume) bool { return v.Claim == u.key() })
	if _, isAmbiguous := errors.AsType[*ambiguousVolumeError](err); isAmbiguous {
		return v, fmt.Errorf("add --volume, because %w", err)
	}
	if err != nil {
		return v, u.explainExistingClaim(ctx, err)
	}
	if len(listing.Unread) > 0 {
		return v, fmt.Errorf("PVC %s may have had another volume than %s on %s, because %s. If that is the right one, add --volume %[2]s",
			u.key(), v.Name(), v.Location, describeUnread(listing))
	}
	return v, nil
}

// explainExistingClaim replaces the error of a search if the PVC has not been deleted.
func (u undeletion) explainExistingClaim(ctx context.Context, searchErr error) error {
	claim, err := u.client.CoreV1().PersistentVolumeClaims(u.namespace).Get(ctx, u.claim, metav1.GetOptions{})
	switch {
	case err != nil || claim.Status.Phase != corev1.ClaimBound:
		return searchErr
	case claim.DeletionTimestamp != nil:
		return fmt.Errorf("PVC %s is still being deleted, and has its data: stop its pods, wait until it is gone, and repeat this command", u.key())
	}
	return fmt.Errorf("PVC %s exists and is bound to its volume %s; %w", u.key(), claim.Spec.VolumeName, searchErr)
}

func (u undeletion) key() string { return u.namespace + "/" + u.claim }

// describeReservedPV describes a volume that has a PV as if it were in the trash.
func describeReservedPV(pv *corev1.PersistentVolume) trashapi.Volume {
	v := trashapi.Volume{Location: diskprovisioner.Location(pv)}
	v.Handle, v.Size, v.Deleted = pv.Spec.CSI.VolumeHandle, pv.Spec.Capacity.Storage().Value(), pv.CreationTimestamp.Time
	v.Binding = diskprovisioner.BindingOf(pv)
	if mode := pv.Spec.VolumeMode; mode == nil || *mode != corev1.PersistentVolumeBlock {
		v.FSType = disks.FileSystems[0] // Only the volume mode matters, because the PV exists.
	}
	return v
}

// awaitDeletions waits a while for the volumes of a namespace's deleted PVCs to reach the trash, and returns the PVs of Tripod's
// drivers that remain. An empty claim selects all PVCs.
func awaitDeletions(ctx context.Context, client kubernetes.Interface, namespace, claim string) ([]*corev1.PersistentVolume, error) {
	for deadline := time.Now().Add(deletionWait); ; {
		claims, err := client.CoreV1().PersistentVolumeClaims(namespace).List(ctx, metav1.ListOptions{})
		if err != nil {
			return nil, fmt.Errorf("list the PVCs: %w", err)
		}
		list, err := client.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
		if err != nil {
			return nil, fmt.Errorf("list the PersistentVolumes: %w", err)
		}
		var volumes []*corev1.PersistentVolume
		isDeleting := false
		for i := range list.Items {
			pv, ref := &list.Items[i], list.Items[i].Spec.ClaimRef
			if diskprovisioner.Location(pv) == "" || ref == nil || ref.Namespace != namespace || claim != "" && ref.Name != claim {
				continue
			}
			hasClaim := slices.ContainsFunc(claims.Items, func(c corev1.PersistentVolumeClaim) bool { return c.UID == ref.UID })
			isDeleting = isDeleting || ref.UID != "" && !hasClaim && pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete
			volumes = append(volumes, pv)
		}
		if !isDeleting || time.Now().After(deadline) {
			return volumes, nil
		}
		if !delay.Sleep(ctx, volumePoll) {
			return nil, ctx.Err()
		}
	}
}

// checkClaim fails unless the PVC can be created, or exists and waits for this volume.
func (u undeletion) checkClaim(ctx context.Context, v trashapi.Volume, pv *corev1.PersistentVolume) (exists bool, _ error) {
	claims := u.client.CoreV1().PersistentVolumeClaims(u.namespace)
	claim, err := claims.Get(ctx, u.claim, metav1.GetOptions{})
	switch {
	case err == nil && claim.DeletionTimestamp == nil && claim.Spec.VolumeName == pv.Name:
		return true, nil
	case err == nil:
		return false, fmt.Errorf("PVC %[1]s exists, and its volume is never replaced. Scale its workload to zero, delete the PVC, and run "+
			"`controld volume undelete %[2]s -n %[3]s --volume %[4]s`. To get the data beside it, run that command with another name for the PVC",
			u.key(), u.claim, u.namespace, v.Name())
	case !apierrors.IsNotFound(err):
		return false, err
	}
	_, err = claims.Create(ctx, claimFor(pv), metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if apierrors.IsNotFound(err) {
		return false, fmt.Errorf("namespace %[1]s does not exist: bring it back with its objects and volumes with "+
			"`controld snapshot restore SNAPSHOT -n %[1]s`. If it is newer than the last snapshot, create it, "+
			"repeat this command for each PVC, and only then apply its manifests", u.namespace)
	}
	if err != nil {
		return false, fmt.Errorf("PVC %s cannot be created: %w", u.key(), err)
	}
	return false, nil
}

func claimFor(pv *corev1.PersistentVolume) *corev1.PersistentVolumeClaim {
	ref, saved := pv.Spec.ClaimRef, diskprovisioner.BindingOf(pv).ClaimMetadata
	return &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Namespace: ref.Namespace, Name: ref.Name, Labels: saved.Labels, Annotations: saved.Annotations},
		Spec: corev1.PersistentVolumeClaimSpec{
			VolumeName: pv.Name, StorageClassName: &pv.Spec.StorageClassName, AccessModes: pv.Spec.AccessModes, VolumeMode: pv.Spec.VolumeMode,
			Resources: corev1.VolumeResourceRequirements{Requests: pv.Spec.Capacity},
		},
	}
}

func (u undeletion) awaitBinding(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, bindingWait)
	defer cancel()
	for {
		claim, err := u.client.CoreV1().PersistentVolumeClaims(u.namespace).Get(ctx, u.claim, metav1.GetOptions{})
		if err == nil && claim.Status.Phase == corev1.ClaimBound {
			return nil
		}
		if !delay.Sleep(ctx, volumePoll) {
			return fmt.Errorf("the volume is out of the trash, but PVC %[1]s is not bound yet: see `controld why pvc %[1]s`", u.key())
		}
	}
}
