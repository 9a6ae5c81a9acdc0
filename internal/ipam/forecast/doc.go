// Package forecast says what a pod will get, and what is wrong with it. It is a pure function of API objects.
//
// Agent, webhook, controller and kubectl plugin each fill [Facts] from their own source. [Facts.Gather] makes the input
// of package selection from them. The agent knows the interface's network from the runtime's request. The others call
// [Facts.Foresee], which derives that request from the network's configuration ([ParseNetwork]).
//
// [Facts.JudgePod] and [Facts.JudgeWorkload] return each mistake that the objects show as a [Finding]. Who has which address
// just now is no part of a forecast.
package forecast
