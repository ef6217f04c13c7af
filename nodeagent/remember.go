package nodeagent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/nodeagent/env"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/recall"
)

// Remember says what is kept on the disk for pods to run while no peer answers (docs/decisions/0025).
type Remember int

// What may be kept. Static pods always are.
const (
	RememberNothing Remember = iota
	RememberWithoutSecrets
	RememberAll
)

// aloneAfter is how long after its start the agent waits for the API before it goes by what it remembers.
const aloneAfter = 15 * time.Second

var (
	thePod      = recall.Thing{Kind: "pod"}
	theServices = recall.Thing{Kind: "services"}
	theHandler  = recall.Thing{Kind: "handler"}
)

const secretKind = "secret"

func (a *Agent) shelf(uid types.UID) recall.Shelf { return recall.Shelf(a.volumes.PodDir(uid)) }

// alone says whether the agent runs a pod by what it remembers: the API has not told of it since the start.
func (a *Agent) alone(pod *v1.Pod) bool { return pod.Annotations[pods.SourceAnnotation] == recalled }

// recalled is the source of such a pod.
const recalled = "recalled"

// remember keeps the pod on its shelf while it is to run.
func (w *worker) remember(in pods.Input) {
	p := in.Pod
	if p == nil || w.a.alone(p) || w.a.cfg.Remember == RememberNothing && !pods.Static(p) {
		return
	}
	if in.Gone || in.Stop != nil || pods.Terminal(p) {
		p = nil
	}
	if w.shelved != nil && *w.shelved == p {
		return
	}
	w.shelved = &p
	var err error
	if shelf := w.a.shelf(w.ref.UID); p == nil {
		err = shelf.Drop(thePod)
	} else {
		kept := *p
		kept.ResourceVersion, kept.ManagedFields = "", nil // whatever the API says is newer, also after a restore
		err = shelf.Keep(thePod, &kept)
	}
	if err != nil {
		w.log.Warn("pod not kept on the disk: at power-on it will wait for a peer", "err", err)
	}
}

// shelved returns the pods on the shelves, and clears these of what is not to be kept any more.
func (a *Agent) shelved() (out []*v1.Pod) {
	for _, uid := range a.volumes.Pods() {
		shelf, p := a.shelf(uid), &v1.Pod{}
		ok := shelf.Get(thePod, p) && p.UID == uid && p.Spec.NodeName == a.cfg.NodeName
		var err error
		switch {
		case ok && pods.Static(p), a.cfg.Remember == RememberAll:
		case a.cfg.Remember == RememberWithoutSecrets:
			err = shelf.DropAll(secretKind)
		default:
			ok, err = false, shelf.DropAll("*")
		}
		if err != nil {
			a.cfg.Logger.Warn("what rememberPods does not keep is still on the disk", "uid", uid, "err", err)
		}
		if ok {
			out = append(out, p)
		}
	}
	return out
}

// withhold keeps pods from the addresses that others had last.
func (a *Agent) withhold(last []*v1.Pod) {
	var addrs []string
	for _, p := range last {
		for _, ip := range p.Status.PodIPs {
			if !p.Spec.HostNetwork {
				addrs = append(addrs, ip.IP)
			}
		}
	}
	if a.cfg.Network == nil {
		return
	}
	if err := a.cfg.Network.Withhold(addrs); err != nil {
		a.cfg.Logger.Warn("a pod that starts while no peer answers may get the address that another one had", "err", err)
	}
}

// goAlone runs the pods that were here last, unless the API has listed them. One whose volumes other hosts can have too
// is not begun anew: it may run elsewhere by now.
func (a *Agent) goAlone(ctx context.Context, last []*v1.Pod) {
	n := 0
	for _, p := range last {
		if pods.Static(p) || a.listed.Load() {
			continue
		}
		if slices.ContainsFunc(last, func(o *v1.Pod) bool { return o.UID != p.UID && o.Namespace == p.Namespace && o.Name == p.Name }) {
			a.cfg.Logger.Warn("pod waits for a peer: the node remembers two pods of this name, and only one may run", "pod", p.Namespace+"/"+p.Name, "uid", p.UID)
			continue
		}
		if i := slices.IndexFunc(p.Spec.Volumes, func(v v1.Volume) bool { return a.shared(p, &v) }); i >= 0 {
			if _, err := a.Pods().SandboxID(ctx, p); err != nil {
				a.cfg.Logger.Warn("pod waits for a peer: its volume is not of this host alone", "pod", p.Namespace+"/"+p.Name, "volume", p.Spec.Volumes[i].Name)
				continue
			}
		} else if err := a.volumes.GoByNotes(p); err != nil {
			a.cfg.Logger.Warn("pod waits for a peer to say where its claims lead", "pod", p.Namespace+"/"+p.Name, "err", err)
		}
		metav1.SetMetaDataAnnotation(&p.ObjectMeta, pods.SourceAnnotation, recalled)
		a.telling.Lock()
		if a.worker(p.UID) == nil && !a.heard {
			if a.held == nil {
				a.held = map[types.UID]*v1.Pod{}
			}
			a.take(p)
			n++
		}
		a.telling.Unlock()
	}
	if n > 0 {
		a.cfg.Logger.Warn("no peer has told which pods this node has: it runs those that it had last", "pods", n)
	}
}

func (a *Agent) shared(p *v1.Pod, v *v1.Volume) bool {
	switch kind := strings.TrimPrefix(a.volumes.Plugin(p, v), "kubernetes.io/"); kind {
	case "nfs", "iscsi", "unknown":
		return true
	default:
		return strings.HasPrefix(kind, "csi:") && kind != "csi:"+a.cfg.LocalDriver
	}
}

// noLongerAlone ends the remembered pods that the API did not list. Only then is it known what room there is for new ones.
func (a *Agent) noLongerAlone() {
	a.telling.Lock()
	defer a.telling.Unlock()
	a.heard = true
	a.withhold(nil)
	for _, p := range a.pods.all() {
		if a.alone(p) {
			a.podRemoved(p)
			a.yield(p.UID)
		}
	}
	for _, p := range a.held {
		a.take(p)
	}
	a.held = nil
}

// Alone is how many pods run by what the node remembers, since no peer has answered.
func (a *Agent) Alone() int {
	return len(slices.DeleteFunc(a.pods.all(), func(p *v1.Pod) bool { return !a.alone(p) }))
}

// recalling gets something that a pod needs from the API and keeps it; of a pod that runs alone, it is what was kept.
// That the API has no such thing is kept too: a pod may do without it.
func recalling[T any](a *Agent, pod *v1.Pod, t recall.Thing, get func() (T, error)) (v T, err error) {
	shelf, absent := a.shelf(pod.UID), recall.Thing{Kind: "absent", Name: t.Kind + "/" + t.Name}
	if a.alone(pod) {
		switch {
		case shelf.Get(t, &v):
			return v, nil
		case shelf.Get(absent, new(bool)):
			return v, apierrors.NewNotFound(v1.Resource(t.Kind), t.Name)
		}
		return v, fmt.Errorf("no peer answers, and the node has not kept %s: see rememberPods in noded.yaml", strings.TrimSpace(t.Kind+" "+t.Name))
	}
	v, err = get()
	var unkept error
	switch {
	case a.cfg.Remember == RememberNothing:
	case apierrors.IsNotFound(err):
		unkept = errors.Join(shelf.Drop(t), shelf.Keep(absent, true))
	case err != nil:
	case t.Kind == secretKind && a.cfg.Remember != RememberAll:
		unkept = shelf.Drop(absent)
	default:
		unkept = errors.Join(shelf.Drop(absent), shelf.Keep(t, v))
	}
	if unkept != nil {
		a.cfg.Logger.Warn("what a pod needs is not kept on the disk: at power-on it will wait for a peer", "pod", pod.Namespace+"/"+pod.Name, "err", unkept)
	}
	return v, err
}

// restock asks, once the API answers, for all that the containers of running pods needed at their start: that may have
// been under a noded that kept less.
func (a *Agent) restock(ctx context.Context) {
	if a.cfg.Remember == RememberNothing || !cache.WaitForCacheSync(ctx.Done(), a.listed.Load, a.servicesKnown) {
		return
	}
	for _, p := range a.running("") {
		if p.Status.StartTime == nil {
			continue
		}
		// What fails here fails at the next start too, and is told then.
		facts := a.facts(p)
		_, _ = a.linked(p, facts.Services)
		_, _ = a.runtimeHandler(ctx, p)
		for _, c := range pods.Containers(p) {
			_, _ = env.Of(ctx, p, &c, facts)
		}
	}
}

// podObjects are the ConfigMaps and Secrets of one pod.
type podObjects struct {
	a   *Agent
	pod *v1.Pod
}

func (o podObjects) ConfigMap(ctx context.Context, namespace, name string) (*v1.ConfigMap, error) {
	return recalling(o.a, o.pod, recall.Thing{Kind: "configmap", Name: name}, func() (*v1.ConfigMap, error) {
		c, err := o.a.objects.ConfigMap(ctx, namespace, name)
		if err != nil {
			return nil, err
		}
		return &v1.ConfigMap{Data: c.Data, BinaryData: c.BinaryData}, nil
	})
}

func (o podObjects) Secret(ctx context.Context, namespace, name string) (*v1.Secret, error) {
	return recalling(o.a, o.pod, recall.Thing{Kind: secretKind, Name: name}, func() (*v1.Secret, error) {
		s, err := o.a.objects.Secret(ctx, namespace, name)
		if err != nil {
			return nil, err
		}
		return &v1.Secret{Data: s.Data}, nil
	})
}

// servicesBeforeSync is for a pod that starts before the Services have been listed. Without service links it needs
// only the API's own Service, for KUBERNETES_SERVICE_HOST.
func (a *Agent) servicesBeforeSync(links bool) ([]*v1.Service, error) {
	if a.servicesKnown() { // The list has arrived since the caller looked.
		return a.cfg.Services.Lister().List(labels.Everything())
	}
	if links {
		return nil, errors.New("services have not yet been read at least once, cannot construct envvars")
	}
	ctx, cancel := context.WithTimeout(context.Background(), objectTimeout)
	defer cancel()
	s, err := a.cfg.Client.CoreV1().Services(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("get the Service kubernetes: %w", err)
	}
	return []*v1.Service{s}, nil
}

// linked are those of all Services that a pod's environment names.
func (a *Agent) linked(pod *v1.Pod, all []*v1.Service) ([]*v1.Service, error) {
	links := pod.Spec.EnableServiceLinks == nil || *pod.Spec.EnableServiceLinks
	return recalling(a, pod, theServices, func() (out []*v1.Service, err error) {
		if len(all) == 0 && !pods.Static(pod) {
			if all, err = a.servicesBeforeSync(links); err != nil {
				return nil, err
			}
		}
		for _, s := range all {
			if links && s.Namespace == pod.Namespace || s.Namespace == metav1.NamespaceDefault && s.Name == "kubernetes" {
				out = append(out, &v1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: s.Namespace, Name: s.Name}, Spec: v1.ServiceSpec{ClusterIP: s.Spec.ClusterIP, Ports: s.Spec.Ports}})
			}
		}
		slices.SortFunc(out, func(x, y *v1.Service) int { return strings.Compare(x.Namespace+"/"+x.Name, y.Namespace+"/"+y.Name) })
		return out, nil
	})
}
