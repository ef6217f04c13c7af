package dra

import (
	"context"
	"time"

	resourceapi "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
)

// maxBackoff is the longest delay between retries while the API server is unreachable.
const maxBackoff = time.Minute

// findOrphanedSlices schedules the deletion of ResourceSlices whose driver stopped while noded was down. Connected
// drivers keep their slices, so that a restart of noded causes no disruption.
func (d *Drivers) findOrphanedSlices(ctx context.Context) {
	ours := metav1.ListOptions{FieldSelector: fields.Set{resourceapi.ResourceSliceSelectorNodeName: d.cfg.Node}.String()}
	for backoff := d.startupSliceWipeDelay; ; backoff = min(2*backoff, maxBackoff) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(backoff):
		}
		reqCtx, cancel := context.WithTimeout(ctx, apiTimeout)
		list, err := d.cfg.Client.ResourceV1().ResourceSlices().List(reqCtx, ours)
		cancel()
		if apierrors.IsNotFound(err) { // the API server does not serve ResourceSlices
			return
		}
		if err != nil {
			d.cfg.Log.Debug("cannot list this node's ResourceSlices; retrying", "err", err)
			continue
		}
		d.mu.Lock()
		for i := range list.Items {
			driver := list.Items[i].Spec.Driver
			if _, known := d.sliceWipeTimeByDriver[driver]; !known {
				d.sliceWipeTimeByDriver[driver] = time.Now()
				d.updateSliceWipeTime(driver)
			}
		}
		d.mu.Unlock()
		return
	}
}

// wipeSlices deletes the ResourceSlices of drivers that have been disconnected for too long, until ctx is done.
// Otherwise the scheduler would assign pods that cannot start.
func (d *Drivers) wipeSlices(ctx context.Context) {
	backoff := d.retryInterval
	for ctx.Err() == nil {
		driver, at := d.nextSliceWipe()
		if driver == "" || time.Now().Before(at) {
			var due <-chan time.Time
			if driver != "" {
				due = time.After(time.Until(at))
			}
			select {
			case <-ctx.Done():
			case <-d.wipeScheduleChanged:
			case <-due:
			}
			continue
		}
		reqCtx, cancel := context.WithTimeout(ctx, apiTimeout)
		err := d.cfg.Client.ResourceV1().ResourceSlices().DeleteCollection(reqCtx, metav1.DeleteOptions{}, metav1.ListOptions{
			FieldSelector: fields.Set{resourceapi.ResourceSliceSelectorNodeName: d.cfg.Node, resourceapi.ResourceSliceSelectorDriver: driver}.String()})
		cancel()
		failed := err != nil && !apierrors.IsNotFound(err)
		d.mu.Lock()
		if d.sliceWipeTimeByDriver[driver].Equal(at) { // otherwise the driver reconnected during the request
			delete(d.sliceWipeTimeByDriver, driver)
			if failed {
				d.sliceWipeTimeByDriver[driver] = time.Now().Add(backoff)
			}
		}
		d.mu.Unlock()
		switch {
		case !failed:
			backoff = d.retryInterval
			d.cfg.Log.Info("deleted the ResourceSlices of a disconnected DRA driver", "driver", driver)
		case ctx.Err() == nil:
			backoff = min(2*backoff, maxBackoff)
			d.cfg.Log.Warn("cannot delete the ResourceSlices of a disconnected DRA driver; retrying", "driver", driver, "err", err)
		}
	}
}

// nextSliceWipe returns the driver whose slices are deleted next, and when. driver is empty if there is none.
func (d *Drivers) nextSliceWipe() (driver string, at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, t := range d.sliceWipeTimeByDriver {
		if driver == "" || t.Before(at) {
			driver, at = name, t
		}
	}
	return driver, at
}
