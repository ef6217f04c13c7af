package page_test

import (
	"fmt"
	"math"
	"reflect"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	api "github.com/tripod-cluster/tripod/features/console/consoleapi"
)

// Each site in this file has all sections. The mock server and the report select from them.

var siteTime = time.Date(2026, 12, 30, 12, 0, 0, 0, time.UTC)

const minutesPerWeek = 7 * 24 * 60

func minutesAgo(n int) time.Time { return siteTime.Add(-time.Duration(n) * time.Minute) }

func weekOfSamples(offset float64) []api.Sample {
	samples := make([]api.Sample, minutesPerWeek)
	for i := range samples {
		load := 2 + offset + math.Sin(float64(i)/229) + math.Sin(float64(i)/37+offset)/3
		samples[i] = api.Sample{Time: minutesAgo(minutesPerWeek - i).Unix(), APIMillis: math.Round(9 * load), FsyncMillis: math.Round(20+8*load) / 10, MemoryBytes: int64(240+30*offset+12*load) << 20}
	}
	return samples
}

func dayOfLoad() (history []api.Load) {
	for minutes := 24 * 60; minutes > 0; minutes -= 5 {
		wave := math.Sin(float64(minutes)/200) + math.Sin(float64(minutes)/23)/4
		history = append(history, api.Load{Time: minutesAgo(minutes), MilliCPU: int64(6000 + 3000*wave), MemoryBytes: int64(30000+4000*wave) << 20})
	}
	return history
}

func healthyHosts(nodes, perRack int) *api.Hosts {
	hosts := &api.Hosts{Risks: &api.Risks{Checked: minutesAgo(1)}}
	for i := range nodes {
		n := int64(i)
		host := api.Host{Name: fmt.Sprint("host", i+1), Address: fmt.Sprintf("10.20.%d.%d", i/200, 11+i%200), State: "Follower", Level: api.LevelOK}
		if i < 3 {
			peer := host
			peer.Version, peer.DiskFree, peer.Lag, peer.ResidentBytes = "0.3.0", (180+n*9)<<30, new(uint64), 310<<20
			hosts.Peers = append(hosts.Peers, peer)
		}
		host.State, host.Rack = "Ready", fmt.Sprint("rack-", 1+i/perRack)
		host.CPU, host.Memory = &api.Usage{Used: 160 * (20 + n*37%60), Total: 16000}, &api.Usage{Used: (64 << 30) / 100 * (30 + n*23%50), Total: 64 << 30}
		host.Pods = &api.Usage{Used: 10 + n*7%40, Total: 110}
		hosts.Nodes = append(hosts.Nodes, host)
	}
	hosts.Peers[0].State = "Leader"
	return hosts
}

func available(namespace, kind, name string, replicas int) api.Workload {
	return api.Workload{Namespace: namespace, Kind: kind, Name: name, State: "Available", Level: api.LevelOK, Ready: replicas, Desired: replicas, Created: minutesAgo(4000 * len(name))}
}

func countNamespaces(workloads *api.Workloads) (all api.Count) {
	workloads.Namespaces = nil
	for _, w := range workloads.Items {
		if n := len(workloads.Namespaces); n == 0 || workloads.Namespaces[n-1].Name != w.Namespace {
			workloads.Namespaces = append(workloads.Namespaces, api.Namespace{Name: w.Namespace})
		}
		for _, count := range []*api.Count{&all, &workloads.Namespaces[len(workloads.Namespaces)-1].Workloads} {
			count.Total++
			if w.Level == api.LevelOK {
				count.Well++
			}
		}
	}
	return all
}

func volume(namespace, name, class string, gib, percent int64) api.Volume {
	return api.Volume{
		Namespace: namespace, Name: name, Class: class, State: "Bound", Level: api.LevelOK, Bytes: gib << 30, Backup: "saved", LastBackup: minutesAgo(9 * 60),
		Fill: &api.Fill{Checked: minutesAgo(1), Used: (gib << 30) / 100 * percent, Total: gib << 30},
	}
}

func healthySite() api.Page {
	site := api.Page{Time: siteTime, User: "admin", Site: &api.Site{Peer: "host1", Cluster: "5c1e9a40", Release: "0.3.0"}, Hosts: healthyHosts(9, 3)}
	site.Workloads = &api.Workloads{Items: []api.Workload{
		available("billing", "Deployment", "invoices", 2), available("billing", "StatefulSet", "ledger", 3),
		available("ingress", "DaemonSet", "traefik", 9), available("monitoring", "StatefulSet", "prometheus", 1),
		available("shop", "StatefulSet", "db", 1), available("shop", "Deployment", "web", 3),
	}}
	site.Summary = api.Summary{
		Verdict: api.LevelOK, Headline: "No problems found",
		Peers: &api.Count{Well: 3, Total: 3}, Nodes: &api.Count{Well: 9, Total: 9}, Workloads: new(countNamespaces(site.Workloads)), Volumes: &api.Count{Well: 3, Total: 3},
	}
	var pods []api.Pod
	for i, suffix := range []string{"x2k9q", "7hq4m", "tt8zb"} {
		pods = append(pods, api.Pod{Namespace: "shop", Name: "web-6d5f7-" + suffix, Node: fmt.Sprint("host", 4+i), State: "Running", Level: api.LevelOK, Created: minutesAgo(1507)})
	}
	site.Workload = &api.WorkloadDetail{
		Workload: &site.Workloads.Items[5], Pods: pods, Why: &api.Why{Checked: siteTime}, CanReadLogs: true,
		Events: []api.Event{{Time: minutesAgo(40), Object: "Deployment/web", Reason: "ScalingReplicaSet", Message: "Scaled up replica set web-6d5f7 from 2 to 3"}},
	}
	site.Host = &api.HostDetail{
		Peer: &site.Hosts.Peers[1], Node: &site.Hosts.Nodes[1], History: dayOfLoad(), MilliCPU: 16000, MemoryBytes: 64 << 30, Pods: pods,
		IfItFails: &api.Prediction{Checked: siteTime, QuorumSurvives: true, Notes: []string{"The node would be fenced."}, Impacts: []api.Impact{
			{Kind: "StatefulSet", Namespace: "shop", Name: "db", Outcome: "Stops", Message: "Its volume is on this host."},
			{Kind: "Service", Namespace: "billing", Name: "invoices", Outcome: "Interrupted", AfterSeconds: 45},
			{Kind: "Deployment", Namespace: "shop", Name: "web", Outcome: "Survives"},
		}},
	}
	site.Volumes = &api.Volumes{
		Items:   []api.Volume{volume("billing", "data-ledger-0", "replicated", 50, 34), volume("monitoring", "metrics", "local", 200, 61), volume("shop", "data-db-0", "local", 20, 48)},
		Pools:   []api.Pool{{Node: "host2", Name: "default", Fill: api.Fill{Checked: minutesAgo(1), Used: 310 << 30, Total: 900 << 30}}},
		Backups: &api.Backups{LastGood: minutesAgo(9 * 60), Next: minutesAgo(-15 * 60)},
		Trash:   &api.Trash{Checked: siteTime, Items: []api.TrashedVolume{{Namespace: "shop", Name: "old-uploads", Node: "host2", Bytes: 10 << 30, Deleted: minutesAgo(14)}}},
	}
	site.Ceph = &api.Ceph{Checked: siteTime, Connected: true, Health: "HEALTH_OK", Level: api.LevelOK, Usage: api.Usage{Used: 3 << 40, Total: 12 << 40}, Monitors: []string{"host1", "host2", "host3"}}
	site.Timeline = &api.Timeline{Checked: siteTime, Entries: []api.Entry{
		{Time: minutesAgo(1507), Kind: "change", Namespace: "shop", Object: "deployments shop/web", Message: "Patched scale", User: "admin", Peer: "host1"},
		{Time: minutesAgo(4242), Kind: "change", Namespace: "shop", Object: "configmaps shop/settings", Message: "Updated", User: "deployer"},
		{Time: minutesAgo(8011), Kind: "election", Object: "peer host1", Message: "host1 is the leader in term 7"},
		{Time: minutesAgo(8123), Kind: "upgrade", Object: "cluster", Message: "The upgrade to 0.3.0 finished"},
	}}
	for i, peer := range site.Hosts.Peers {
		site.Ceph.Disks = append(site.Ceph.Disks, api.CephDisk{ID: i, Host: peer.Name, Device: "/dev/nvme1n1", Up: true, In: true, Usage: api.Usage{Used: 1 << 40, Total: 4 << 40}})
		site.Timeline.Series = append(site.Timeline.Series, api.PeerSeries{Peer: peer.Name, Samples: weekOfSamples(float64(2 - i))})
	}
	return site
}

// addWarning takes the title and the next step from the catalog, and marks the host.
func addWarning(site *api.Page, code health.Code, host *api.Host, message string) {
	w := health.New(code, host.Name, message)
	warning := api.Warning{Code: string(code), Severity: api.Level(w.Severity), Title: w.Title(), Host: w.Host, Message: message, Since: minutesAgo(180), NextStep: w.NextStep}
	host.Problems, host.ProblemLevel = warning.Code, warning.Severity
	summary := &site.Summary
	if n := len(summary.Warnings); n == 0 || summary.Warnings[n-1].Items[0].Code != warning.Code {
		summary.Warnings = append(summary.Warnings, api.WarningGroup{Title: warning.Title})
	}
	group := &summary.Warnings[len(summary.Warnings)-1]
	if group.Total++; group.Total <= 200 {
		group.Items = append(group.Items, warning)
	}
	summary.Problems++
	summary.First = &summary.Warnings[0].Items[0]
}

func loseNode(node *api.Host) {
	node.State, node.Level, node.CPU, node.Memory = "Lost", api.LevelCritical, nil, nil
}

func brokenSite() api.Page {
	site := healthySite()
	peers, nodes := site.Hosts.Peers, site.Hosts.Nodes
	loseNode(&nodes[2])
	peers[2].State, peers[2].Level, peers[2].DiskFree, peers[2].Lag = "Unreachable", api.LevelCritical, 0, nil
	nodes[3].Memory.Used = 62 << 30
	addWarning(&site, health.PeerUnreachable, &peers[2], "the peer at 10.20.0.13 does not answer")
	addWarning(&site, health.NodePressure, &nodes[3], "the node is short of memory, and is evicting pods")
	site.Hosts.Risks.Messages = []string{"If host2 fails, StatefulSet billing/ledger stops, although it has 3 replicas."}
	site.Host.IfItFails.QuorumSurvives = false
	site.Operations = []api.Operation{{Kind: "upgrade", State: "stopped", Progress: "4 of 9 hosts run 0.3.1; host3 does not answer", Cancel: "controld upgrade cancel"}}

	web := site.Workload
	web.Workload.State, web.Workload.Level, web.Workload.Ready = "Degraded", api.LevelWarning, 2
	web.Pods[2].State, web.Pods[2].Level, web.Pods[2].Restarts = "CrashLoopBackOff", api.LevelWarning, 14
	web.Why.Waits = []api.Wait{{For: "the container web of pod web-6d5f7-tt8zb to stay up; it exited with code 3", By: "the workload's owner"}}
	web.Events = append(web.Events, api.Event{Time: minutesAgo(2), Warning: true, Object: "Pod/web-6d5f7-tt8zb", Reason: "BackOff", Message: "Back-off restarting failed container web", Count: 14})

	data := &site.Volumes.Items[2]
	data.Level, data.Backup, data.LastBackup = api.LevelWarning, "failed", minutesAgo(33*60)
	data.Fill.Used, data.Fill.FullAt = data.Fill.Total/100*93, minutesAgo(-5*60)
	site.Ceph.Health, site.Ceph.Level, site.Ceph.Warnings, site.Ceph.Disks[2].Up = "HEALTH_WARN", api.LevelWarning, []string{"1 osds down"}, false

	site.Timeline.Series = site.Timeline.Series[:2]
	spike := &site.Timeline.Series[0].Samples[minutesPerWeek-180]
	spike.APIMillis, spike.FsyncMillis = 480, 27
	site.Timeline.Entries = append([]api.Entry{
		{Time: minutesAgo(12), Kind: "exit", Warning: true, Namespace: "shop", Object: "pod shop/web-6d5f7-tt8zb", Message: "Container web exited with code 3 on host6"},
		{Time: minutesAgo(91), Kind: "oom", Warning: true, Namespace: "shop", Object: "pod shop/db-0", Message: "Container postgres was OOM-killed on host4 (memory limit 2Gi)"},
		{Time: minutesAgo(178), Kind: "eviction", Warning: true, Namespace: "shop", Object: "pod shop/db-0", Message: "The pod was evicted from host3"},
		{Time: minutesAgo(180), Kind: "node", Warning: true, Object: "node host3", Message: "The node was lost"},
	}, site.Timeline.Entries...)

	site.Summary.Verdict, site.Summary.Headline = api.LevelCritical, "Something needs attention now"
	site.Summary.Peers.Well, site.Summary.Nodes.Well, site.Summary.Volumes.Well = 2, 7, 2
	site.Summary.Workloads = new(countNamespaces(site.Workloads))
	return site
}

// teamSite is what a member of the team shop gets.
func teamSite() api.Page {
	site := healthySite()
	site.User, site.Site, site.Hosts, site.Host, site.Ceph = "ann", nil, nil, nil, nil
	site.Workloads.Items = site.Workloads.Items[4:]
	site.Summary = api.Summary{Verdict: api.LevelOK, Headline: "No problems found", Workloads: new(countNamespaces(site.Workloads)), Volumes: &api.Count{Well: 1, Total: 1}}
	site.Volumes = &api.Volumes{Items: site.Volumes.Items[2:]}
	site.Timeline = &api.Timeline{Checked: siteTime, Entries: site.Timeline.Entries[:2]}
	return site
}

// largeSite has 5,000 nodes, of which 250 are lost, 5,000 workloads and 12,000 entries.
func largeSite() api.Page {
	site := healthySite()
	site.Hosts, site.Workloads.Items, site.Timeline.Entries = healthyHosts(5000, 40), nil, nil
	for i := 1200; i < 1450; i++ {
		loseNode(&site.Hosts.Nodes[i])
		addWarning(&site, health.NodeNotReady, &site.Hosts.Nodes[i], "the node has stopped reporting")
	}
	for i := range 5000 {
		site.Workloads.Items = append(site.Workloads.Items, available(fmt.Sprintf("team-%03d", i/25), "Deployment", fmt.Sprint("app", i), 3))
	}
	for i := range 12000 {
		site.Timeline.Entries = append(site.Timeline.Entries, api.Entry{
			Time: siteTime.Add(-time.Duration(i) * 29 * time.Second), Kind: []string{"change", "automation", "eviction", "oom"}[i%4],
			Namespace: fmt.Sprintf("team-%03d", i%200), Object: fmt.Sprintf("pod team-%03d/job-%d", i%200, i), Message: "Something happened to the pod",
		})
	}
	site.Summary.Verdict, site.Summary.Headline = api.LevelCritical, "Something needs attention now"
	site.Summary.Nodes, site.Summary.Workloads = &api.Count{Well: 4750, Total: 5000}, new(countNamespaces(site.Workloads))
	return site
}

// siteWithText has the text in every field that is not a constant.
func siteWithText(text string) api.Page {
	site := brokenSite()
	site.Gaps, site.Denied, site.Workload.Why.Explanation = []string{""}, []api.Denial{{}}, []string{""}
	site.Host.Warnings = site.Summary.Warnings[0].Items
	replaceText(reflect.ValueOf(&site), text)
	return site
}

func replaceText(value reflect.Value, text string) {
	switch value.Kind() {
	case reflect.String:
		value.SetString(text)
	case reflect.Pointer:
		replaceText(value.Elem(), text)
	case reflect.Slice:
		for i := range value.Len() {
			replaceText(value.Index(i), text)
		}
	case reflect.Struct:
		for field, content := range value.Fields() {
			if field.IsExported() && field.Tag.Get("text") != "constant" {
				replaceText(content, text)
			}
		}
	}
}
