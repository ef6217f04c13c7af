<?xml version="1.0" encoding="UTF-8"?>
<testsuites tests="5" disabled="0" errors="0" failures="1" time="20">
  <testsuite name="Kubernetes e2e suite" package="/src" tests="5" disabled="0" skipped="2" errors="0" failures="1" time="20" timestamp="2026-12-01T00:00:00">
    <testcase name="[SynchronizedBeforeSuite]" classname="Kubernetes e2e suite" status="passed" time="0.2"></testcase>
    <testcase name="[It] [sig-apps] Deployment deployment should delete old replica sets [Conformance]" classname="Kubernetes e2e suite" status="passed" time="12.5"></testcase>
    <testcase name="[It] [sig-scheduling] SchedulerPreemption [Serial] validates basic preemption works [Conformance]" classname="Kubernetes e2e suite" status="failed" time="300.25">
      <failure message="" type="failed">[FAILED] pod not running:&#xA;timed out waiting for the condition&#xA;In [It] at: preemption.go:1</failure>
      <system-err>STEP: Create pods that use 4/5 of node resources.</system-err>
    </testcase>
    <testcase name="[It] [sig-apps] DaemonSet [Serial] should run on many nodes [Conformance]" classname="Kubernetes e2e suite" status="skipped" time="1">
      <skipped message="skipped - needs 4 nodes"></skipped>
    </testcase>
    <testcase name="[It] [sig-apps] Job should run a job to completion [Conformance]" classname="Kubernetes e2e suite" status="interrupted" time="7">
      <error message="Interrupted by User" type="interrupted">Interrupted by User</error>
    </testcase>
    <testcase name="[It] [sig-storage] Secrets should be consumable (mode 0644) [Conformance]" classname="Kubernetes e2e suite" status="skipped" time="0">
      <skipped message="skipped"></skipped>
    </testcase>
  </testsuite>
</testsuites>
