package coordinator

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// group is the volumes that are captured together, with the pods that use them. A pod connects its volumes of one node
// and driver. A pod with hooks connects all its volumes, so that its hooks run once, around all their captures.
type group struct {
	volumes []*volume
	pods    []*podtable.Row
	// lastProgress is set when the group starts.
	lastProgress *progressTime
}

// plannedJob is the part of a group on one node and driver. Without volumes, it only runs hooks.
type plannedJob struct {
	node, driver string
	volumes      []*volume
	podUIDs      []string
	skipHooks    bool
}

// groupOf returns the group of a volume among the candidates.
func (in inventory) groupOf(first *volume, candidates []*volume) group {
	g := group{volumes: []*volume{first}}
	for i := 0; i < len(g.volumes); i++ {
		member := g.volumes[i]
		for _, pod := range in.pods {
			if pod.NodeName == "" || pod.Terminal() || !member.usedBy(pod) {
				continue
			}
			hasHooks := sitebackup.HasHooks(pod.Annotations)
			if pod.NodeName != member.Node && (!hasHooks || in.checkHookNode(member, pod.NodeName) != nil) {
				continue
			}
			if !slices.Contains(g.pods, pod) {
				g.pods = append(g.pods, pod)
			}
			for _, v := range candidates {
				if (hasHooks || v.Node == member.Node && v.driver == member.driver) && v.usedBy(pod) && !slices.Contains(g.volumes, v) {
					g.volumes = append(g.volumes, v)
				}
			}
		}
	}
	return g
}

func (in inventory) isUp(node string) bool { return in.nodes[node] != nil && !isDown(in.nodes[node]) }

// checkHookNode says why a volume is saved without the hooks of its pods on another node than its own.
func (in inventory) checkHookNode(v *volume, node string) error {
	if !in.isUp(node) {
		return errors.New("its node is down")
	}
	return v.hookNodeErrors[node]
}

// skipHooksOn keeps a node out of the next attempts for the group's volumes.
func (g group) skipHooksOn(node string, cause error) {
	for _, v := range g.volumes {
		if v.hookNodeErrors == nil {
			v.hookNodeErrors = map[string]error{}
		}
		v.hookNodeErrors[node] = fmt.Errorf("node %s cannot run them (%w): check that its noded is running and up to date", node, cause)
	}
}

// jobs splits a group. The first job on each node runs the hooks of all its pods.
func (g group) jobs() (jobs []*plannedJob) {
	firstOn := map[string]*plannedJob{}
	add := func(node, driver string) *plannedJob {
		job := &plannedJob{node: node, driver: driver, skipHooks: firstOn[node] != nil}
		if !job.skipHooks {
			firstOn[node] = job
		}
		jobs = append(jobs, job)
		return job
	}
	for _, v := range g.volumes {
		i := slices.IndexFunc(jobs, func(job *plannedJob) bool { return job.node == v.Node && job.driver == v.driver })
		if i < 0 {
			i = len(jobs)
			add(v.Node, v.driver)
		}
		jobs[i].volumes = append(jobs[i].volumes, v)
	}
	for _, pod := range g.pods {
		job := firstOn[pod.NodeName]
		if job == nil {
			job = add(pod.NodeName, disks.Driver)
		}
		job.podUIDs = append(job.podUIDs, string(pod.UID))
	}
	return jobs
}

// nodes returns the node of each job.
func (g group) nodes() (nodes []string) {
	for _, job := range g.jobs() {
		nodes = append(nodes, job.node)
	}
	return nodes
}

// String names the job in the status.
func (j *plannedJob) String() string {
	if len(j.volumes) == 0 {
		return "node " + j.node
	}
	var names []string
	for _, v := range j.volumes {
		names = append(names, v.Key())
	}
	return "PVC " + strings.Join(names, " and ") + " on node " + j.node
}

// hookNotes describes the hooks of a volume's pods that no job runs.
func (in inventory) hookNotes(v *volume) (notes []string) {
	for _, pod := range in.pods {
		if pod.Terminal() || !v.usedBy(pod) {
			continue
		}
		name := pod.Namespace + "/" + pod.Name
		if pod.NodeName != "" && pod.NodeName != v.Node && sitebackup.HasHooks(pod.Annotations) {
			if err := in.checkHookNode(v, pod.NodeName); err != nil {
				notes = append(notes, "the hooks of pod "+name+" were skipped, because "+err.Error())
			}
		}
		if hasRestoreHooks(pod) {
			notes = append(notes, "a restore does not run the Velero restore hooks of pod "+name+": run them yourself")
		}
	}
	return notes
}
