// Package node passes the cluster's apt settings and upgrade tasks to the upgrade agent on a node's host.
package node

import (
	"context"
	"encoding/json"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/features/upgrade/upkeep"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// Feature returns the tasks that connect the agent to the cluster.
func Feature(n *feature.Node, agent upkeep.Place) feature.Feature {
	apt := make(chan *upkeepapi.Apt)
	applier := feature.Applier[nodefeed.Supply]{
		Name:  "apt settings",
		Field: func(s nodefeed.Settings) *nodefeed.Supply { return s.Supply },
		Apply: func(ctx context.Context, s *nodefeed.Supply) error {
			select {
			case apt <- s.Apt:
			case <-ctx.Done():
			}
			return nil // The relay retries by itself.
		},
	}
	return feature.Feature{Tasks: []feature.Task{
		applier.Task(n),
		feature.Forever("package upgrades", func(ctx context.Context) { relayTasks(ctx, n, agent, apt) }),
	}}
}

// relayTasks relays package tasks and reports between the cluster and this host's upgrade agent.
func relayTasks(ctx context.Context, n *feature.Node, agent upkeep.Place, apt <-chan *upkeepapi.Apt) {
	api := n.Kube.CoreV1().RESTClient()
	upkeep.TaskRelay{Place: agent, AptSettings: apt, Log: n.Log,
		Next: func(ctx context.Context, after string) (w upkeepapi.DesiredState, err error) {
			b, err := api.Get().AbsPath(upkeepapi.Path).Param("after", after).MaxRetries(0).DoRaw(ctx)
			if err != nil {
				return w, err
			}
			err = json.Unmarshal(b, &w)
			return w, err
		},
		Tell: func(ctx context.Context, r upkeepapi.Report) error {
			b, err := json.Marshal(r)
			if err != nil {
				return err
			}
			_, err = api.Post().AbsPath(upkeepapi.Path).SetHeader("Content-Type", "application/json").Body(b).DoRaw(ctx)
			return err
		}}.Run(ctx)
}
