//go:build system

package differential

import (
	"fmt"
	"time"
	_ "time/tzdata" // The machine may have no time zone files.

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// firstSchedule is the time from which a CronJob's runs are counted. Schedules are daily, so none is due during the test.
var firstSchedule = testStart.Add(-12 * time.Hour)

func cronJobHistory(g *generator) {
	type T = *batchv1.CronJob
	g.addNodes(1)
	addCreate(g, g.cronJob())
	g.addScheduledTime()
	g.repeat(20,
		choice{7, g.addScheduledTime}, choice{9, g.addJobExit}, choice{2, g.addProgress}, choice{1, g.addJobDeletion},
		choice{1, func() { addSet[T](g, cron, "suspend", g.oneIn(2)) }},
		choice{1, func() { addSet[T](g, cron, "concurrencyPolicy", g.concurrencyPolicy()) }},
		choice{1, func() { addSet[T](g, cron, "startingDeadlineSeconds", oneOf(g, 60, day, day)) }},
		choice{1, func() {
			addSet[T](g, cron, oneOf(g, "successfulJobsHistoryLimit", "failedJobsHistoryLimit"), g.between(0, 2))
		}},
		choice{1, func() { addSet[T](g, cron, "jobTemplate", g.cronJob().Spec.JobTemplate) }},
	)
	addDelete[T](g, cron)
	g.addProgress()
}

func (g *generator) concurrencyPolicy() batchv1.ConcurrencyPolicy {
	return oneOf(g, batchv1.AllowConcurrent, batchv1.ForbidConcurrent, batchv1.ReplaceConcurrent)
}

func (g *generator) cronJob() *batchv1.CronJob {
	job := batchv1.JobTemplateSpec{Labels: map[string]string{"team": "a"}, Annotations: map[string]string{"note": "b"}, Spec: g.jobSpec(cron)}
	if job.Spec.CompletionMode == nil { // Short Jobs fill the history.
		job.Spec.Completions, job.Spec.BackoffLimit = new(int32(1)), new(int32(0))
	}
	zone := oneOf(g, nil, new("Asia/Kolkata"), new("Pacific/Honolulu"))
	return &batchv1.CronJob{Name: cron, Spec: batchv1.CronJobSpec{
		Schedule: dailyAt(firstSchedule, zone), TimeZone: zone, JobTemplate: job, ConcurrencyPolicy: g.concurrencyPolicy(),
		StartingDeadlineSeconds:    oneOf(g, nil, new(int64(day))),
		SuccessfulJobsHistoryLimit: new(g.between(0, 2)), FailedJobsHistoryLimit: new(g.between(0, 2)),
	}}
}

func dailyAt(t time.Time, zone *string) string {
	if zone != nil {
		location, err := time.LoadLocation(*zone)
		if err != nil {
			panic(err) // The zones are embedded.
		}
		t = t.In(location)
	}
	return fmt.Sprintf("%d %d * * *", t.Minute(), t.Hour())
}

// addScheduledTime makes a run due, by moving the schedule to a time between the last run and now.
func (g *generator) addScheduledTime() {
	at := firstSchedule.Add(time.Duration(len(g.steps)) * 10 * time.Minute)
	g.add("a scheduled time passes", func(r *run) {
		for _, cj := range find(r, func(cj *batchv1.CronJob) bool { return cj.DeletionTimestamp == nil }) {
			if cj[ours].Status.LastScheduleTime == nil {
				update(r, cj, func(cj *batchv1.CronJob) { cj.Status.LastScheduleTime = new(metav1.NewTime(firstSchedule)) }, "status")
			}
			patch(r, cj, types.MergePatchType, fmt.Sprintf(`{"spec":{"schedule":%q}}`, dailyAt(at, cj[ours].Spec.TimeZone)))
			poke(r, cj) // After a change of the schedule, upstream only sets a timer for the next time.
			r.settle()
		}
	})
}

func (g *generator) addJobDeletion() {
	n := g.IntN(1000)
	g.add("delete a Job", func(r *run) {
		for _, job := range pick(find(r, func(*batchv1.Job) bool { return true }), n) {
			remove(r, job, metav1.DeleteOptions{PropagationPolicy: new(metav1.DeletePropagationBackground)})
			r.settle(r.title(job[ours]))
		}
	})
}
