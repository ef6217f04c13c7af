package health

// RestoreHeldPods is the code for pods that wait because they are older than their data, or because a newer pod does not stop.
var RestoreHeldPods = define(Definition{
	Code: "restore-held-pods", Severity: SeverityWarning, Title: "Pods wait for their volumes after a restore",
	NextStep: "Apply the newer version again, or check the node of the pod that does not stop. `controld why pod NAME` prints the command that ends the wait.",
	Page:     "recover/after-a-restore.md#pods-that-wait",
})
