package application

// FieldManager is the field manager with which the controller writes automatic pools. The webhook refuses other
// clients' edits of their addresses. Any client that may write pools can use this name, so the refusal guards
// against mistakes only.
const FieldManager = "holdfast-autopools"
