package controllers

import (
	"errors"

	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/controllers/podgc"
	"github.com/tripod-cluster/tripod/controllers/resourceclaim"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/internal/kube/cacheindex"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// startRank orders the start of the controllers. A new term often follows the loss of a host, so the controllers that
// replace its pods come first. The garbage collector reads every object and is never urgent.
var startRank = map[string]int{
	"replicaset": -3, "statefulset": -3,
	"nodelifecycle": -2, "attachdetach": -2, "endpointslice": -2,
	"job": -1, "replicationcontroller": -1, "ephemeralvolume": -1, "resourceclaim": -1, "persistentvolume": -1, "tainteviction": -1,
	"garbagecollector": 1,
}

// IndexPods adds the controllers' indexes to a pod informer that has not started yet. Otherwise the controllers add them
// when they first start, which blocks the informer's readers until every pod is indexed.
func IndexPods(pods cache.SharedIndexInformer) error {
	_, err := runtime.NewPodIndex(pods)
	_, labelErr := cacheindex.ByLabel[*podtable.Row](podtable.Rows(pods))
	_, endingErr := podgc.IndexPods(pods)
	_, _, claimErr := resourceclaim.IndexPods(pods)
	return errors.Join(err, labelErr, endingErr, claimErr)
}
