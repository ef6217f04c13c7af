package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

const (
	localProvisioner = "disks.tripod.dev"
	// dataSourceKey annotates a PVC with the location of its old data, until MountVolume has mounted it.
	dataSourceKey = "tripod.dev/import-data"
)

// StorageClassMapping says what becomes of an old StorageClass. A mapped class keeps its name and gets the target's
// provisioner. The class of a PVC is immutable, so another name would break the next `helm upgrade`.
type StorageClassMapping struct {
	Name         string `json:"name"`
	Target       string `json:"target,omitempty"`
	KeepsVolumes bool   `json:"keepsVolumes"`
	NeedsMapping bool   `json:"needsMapping"`
}

// VolumeCopy is a PVC whose data the operator has to copy.
type VolumeCopy struct {
	Claim  string `json:"claim"`
	Source string `json:"source"`
}

func (p *importPlanner) readStorageClasses(ctx context.Context) error {
	p.classes = map[string]*object{}
	err := forEachObject(ctx, p.target.Client.Resource(storagev1.SchemeGroupVersion.WithResource("storageclasses")), func(o *object) error {
		p.classes[o.GetName()] = o
		return nil
	})
	if err != nil {
		return fmt.Errorf("list the StorageClasses: %w", err)
	}
	for from, to := range p.StorageClasses {
		switch existing, target := p.classes[from], p.classes[to]; {
		case target == nil:
			return fmt.Errorf("this cluster has no StorageClass %q: choose one from `kubectl get storageclasses`", to)
		case from == "" || slices.Contains(p.KeepVolumes, from):
			return fmt.Errorf("the volumes of StorageClass %q are kept, so it cannot be mapped: remove its --storage-class", from)
		case existing != nil && fmt.Sprint(field(existing, "provisioner"), field(existing, "parameters")) != fmt.Sprint(field(target, "provisioner"), field(target, "parameters")):
			return fmt.Errorf("this cluster already has a StorageClass %s that differs from %s: delete it, or map it to itself", from, to)
		}
	}
	return nil
}

// mapClass adds a class to the report, and returns the StorageClass to create for it, if any.
func (p *importPlanner) mapClass(name string) (StorageClassMapping, []*object) {
	m, old := StorageClassMapping{Name: name, Target: p.StorageClasses[name]}, p.old.get("", kindStorageClass, name)
	switch {
	case name == "":
		return StorageClassMapping{KeepsVolumes: true}, nil
	case m.Target != "":
	case slices.Contains(p.KeepVolumes, name):
		m.KeepsVolumes = true
	case p.classes[name] != nil && text(p.classes[name], "provisioner") == localProvisioner:
		m.Target = name
	case old != nil && text(old, "provisioner") == "rancher.io/local-path" && p.classes[name] == nil && p.classes["local"] != nil:
		m.Target = "local"
	default:
		m.NeedsMapping = true
	}
	if !slices.Contains(p.plan.StorageClasses, m) {
		p.plan.StorageClasses = append(p.plan.StorageClasses, m)
	}
	switch {
	case m.Target != "":
		class := p.classes[m.Target].DeepCopy()
		delete(class.Object, "metadata")
		class.SetName(name)
		if old != nil && text(old, "reclaimPolicy") == string(corev1.PersistentVolumeReclaimRetain) {
			copyField(class, old, "reclaimPolicy")
		}
		return m, []*object{class}
	case m.KeepsVolumes && old != nil:
		return m, []*object{old}
	}
	return m, nil
}

func classOf(claim *object) string {
	return cmp.Or(claim.GetAnnotations()[corev1.BetaStorageClassAnnotation], text(claim, "spec", "storageClassName"))
}

// claimTemplates returns the PVC templates of a workload. It has an empty one for each pod volume that is not ephemeral.
func claimTemplates(o *object) (templates []*object) {
	for _, template := range items(o, "spec", "volumeClaimTemplates") {
		templates = append(templates, &object{Object: template})
	}
	for _, volume := range items(podTemplate(o), "spec", "volumes") {
		templates = append(templates, &object{Object: section(&object{Object: volume}, "ephemeral", "volumeClaimTemplate")})
	}
	return templates
}

// classesOfTemplates maps the classes of the PVCs that a controller will create for a workload or a custom resource.
func (p *importPlanner) classesOfTemplates(o *object) (classes []*object) {
	var names []string
	for _, template := range claimTemplates(o) {
		names = append(names, classOf(template))
	}
	if !isKubernetesGroup(o.GroupVersionKind().Group) {
		walkStrings(field(o, "spec"), func(key, name string) {
			if (key == "storageClassName" || key == "storageClass") && p.old.get("", kindStorageClass, name) != nil {
				names = append(names, name)
			}
		})
		slices.Sort(names)
	}
	for _, name := range names {
		_, class := p.mapClass(name)
		classes = append(classes, class...)
	}
	return classes
}

func (p *importPlanner) convertClaim(s *Step) []*object {
	mapping, needed := p.mapClass(classOf(s.saved))
	spec, volume := section(s.saved, "spec"), p.old.get("", kindVolume, volumeName(s.saved))
	if mapping.KeepsVolumes && volume != nil {
		spec["storageClassName"] = mapping.Name // Admission would add the default class to a PVC without one.
		s.Note = "it keeps its volume " + volume.GetName()
		return append(needed, volume)
	}
	if !mapping.KeepsVolumes {
		deleteKeys(spec, "volumeName", "selector")
	}
	if name := p.infeasibleAttributesClass(s.saved); name != "" {
		delete(spec, "volumeAttributesClassName")
		s.warn("it loses the VolumeAttributesClass %s, which its new provisioner cannot apply: remove that from its manifest too", name)
	}
	if volume != nil {
		deleteKeys(spec, "dataSource", "dataSourceRef")
		annotate(s.saved, dataSourceKey, dataLocation(volume))
		p.plan.Volumes = append(p.plan.Volumes, VolumeCopy{s.saved.GetNamespace() + "/" + s.Name, dataLocation(volume)})
	}
	isShared := slices.ContainsFunc(texts(s.saved, "spec", "accessModes"), func(mode string) bool { return strings.HasSuffix(mode, "Many") })
	if isShared && mapping.Target != "" && text(p.classes[mapping.Target], "provisioner") == localProvisioner {
		s.warn("a local volume cannot serve several nodes, so it stays Pending: map its class to shared storage, or use --keep-volumes")
	}
	return needed
}

// infeasibleAttributesClass returns the VolumeAttributesClass of a PVC or a PVC template if its StorageClass is mapped to a
// provisioner that would refuse it, and otherwise "".
func (p *importPlanner) infeasibleAttributesClass(claim *object) string {
	name := text(claim, "spec", "volumeAttributesClassName")
	if name == "" {
		return ""
	}
	mapping, _ := p.mapClass(classOf(claim))
	if mapping.Target == "" {
		return ""
	}
	provisioner := text(p.classes[mapping.Target], "provisioner")
	class := cmp.Or(p.own[objectKey{Ref: Ref{kindAttributesClass, name}}], p.old.get("", kindAttributesClass, name))
	if class != nil && text(class, "driverName") == provisioner && !isOwnDriver(provisioner) {
		return ""
	}
	return name
}

// warnOfTemplateAttributes leaves the templates unchanged, because a StatefulSet could not be updated to its manifest again.
func (p *importPlanner) warnOfTemplateAttributes(s *Step) {
	for _, template := range claimTemplates(s.saved) {
		if name := p.infeasibleAttributesClass(template); name != "" {
			s.warn("its new PVCs stay Pending, because their provisioner cannot apply the VolumeAttributesClass %s: "+
				"create it again without volumeAttributesClassName", name)
		}
	}
}

// convertVolume reserves a PV for the new PVC. Both clusters now refer to its data, so this one must not delete it.
func convertVolume(s *Step) {
	deleteKeys(section(s.saved, "spec", "claimRef"), "uid", "resourceVersion")
	if text(s.saved, "spec", "persistentVolumeReclaimPolicy") != string(corev1.PersistentVolumeReclaimRetain) {
		section(s.saved, "spec")["persistentVolumeReclaimPolicy"] = string(corev1.PersistentVolumeReclaimRetain)
		s.warn("its copy has the reclaim policy Retain: set that in the old cluster too, or deleting the old PVC deletes the data")
	}
	if driver := text(s.saved, "spec", "csi", "driver"); driver != "" {
		s.Note = "it needs the CSI driver " + driver
	} else if field(s.saved, "spec", "local") != nil || field(s.saved, "spec", "hostPath") != nil {
		s.warn("its data is in %s: join that host under its old name before the start", dataLocation(s.saved))
	}
}

// dataLocation returns HOST:PATH for a volume, as far as those are known.
func dataLocation(volume *object) string {
	host := text(volume, "spec", "nfs", "server")
	for _, term := range items(volume, "spec", "nodeAffinity", "required", "nodeSelectorTerms") {
		for _, expression := range items(&object{Object: term}, "matchExpressions") {
			host = strings.Join(texts(&object{Object: expression}, "values"), ",")
		}
	}
	path := cmp.Or(text(volume, "spec", "local", "path"), text(volume, "spec", "hostPath", "path"), text(volume, "spec", "nfs", "path"), refOf(volume).String())
	return strings.TrimPrefix(host+":"+path, ":")
}

func annotate(o *object, key, value string) {
	_ = unstructured.SetNestedField(o.Object, value, "metadata", "annotations", key) // The parents are maps in every API object.
}
