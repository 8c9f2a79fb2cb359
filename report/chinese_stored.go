package report

// chineseStored are sentences that runs are stored with: reasons of verdicts,
// notes on faults, what came of events. A %s within stands for any text; where
// that is a word of ours, it is translated too.
var chineseStored = map[string]string{
	"the generator could not keep its schedule: 1%% of the messages left more than %s late, 0.1%% more than %s, the worst %s (limit %s): lower the rate, use --driver wire, or leave it more of the machine": "压测端跟不上发送计划：1%% 的消息滞后超过 %s，0.1%% 超过 %s，最多 %s（上限 %s）。请降低速率、改用 --driver wire，或给压测端留出更多资源",
	"the generator could not keep its schedule: 1%% of the messages left more than %s late, the worst %s (limit %s): lower the rate, use --driver wire, or leave it more of the machine":                     "压测端跟不上发送计划：1%% 的消息滞后超过 %s，最多 %s（上限 %s）。请降低速率、改用 --driver wire，或给压测端留出更多资源",
	"threshold %s failed only because the generator was late, by %s (limit %s), and from the call it would have held: lower the rate, use --driver wire, or leave it more of the machine":                    "阈值 %s 未达标，只因压测端滞后 %s（上限 %s），从实际调用起计则达标。请降低速率、改用 --driver wire，或给压测端留出更多资源",
	"phase %s has the lateness of the generator in its latencies: 1%% of its messages left more than %s late (limit %s)":                                                                                     "阶段 %s 的延迟包含压测端自身的滞后：1%% 的消息滞后超过 %s（上限 %s）",
	"%s of %s messages (%s) were never sent because every slot in flight was taken (limit %s): raise maxInFlight, or lower the rate that this target cannot take":                                            "%[2]s 条消息中有 %[1]s 条（%[3]s）因在途请求已满而没有发出（上限 %[4]s）。请调大 maxInFlight，或降低目标承受不了的速率",
	"the clock of this machine was stepped by up to %s: stop time synchronisation from stepping it and run again":                                                                                            "本机时钟跳变，最多 %s。请避免时间同步造成跳变，然后重新压测",
	"the clock of this machine was stepped %s times, by up to %s: stop time synchronisation from stepping it and run again":                                                                                  "本机时钟跳变了 %s 次，最多 %s。请避免时间同步造成跳变，然后重新压测",
	"what the workload was to do did not happen: %s of %s at %s: %s":                                                                                                                                         "场景中的操作没有完成：%s %s（%s）：%s",
	"what consumer group %s lost is not known: its expression asks for what brokers and clients add to messages; ask for TAGS and properties of producers":                                                   "消费组 %s 丢失多少消息不得而知：过滤表达式用到了 Broker 或客户端附加的属性，请只使用 TAGS 和生产者设置的属性",
	"phase %s has only %s acknowledged messages: it has no p99 and beyond":                                                                                                                                   "阶段 %s 只有 %s 条已确认消息，无法给出 p99 及更高百分位",
	"phase %s is a closed loop: its senders wait while the target stands still, so its latencies do not have what others would have waited; use arrivals with a rate to know that":                           "阶段 %s 为闭环：目标停顿时发送者也在等待，延迟中不含排队时间。如需了解，请按固定速率发送",
	"acknowledged messages that had not been consumed when the run ended: %s; they are not counted as lost; give the drain phase more time to know":                                                          "结束时尚有 %s 条已确认消息未消费，不计为丢失。如需确认，请延长排空阶段",
	"producer %s was never asked to send: no phase has arrivals for it":                                                                                                                                      "生产者 %s 从未发送：没有任何阶段为它安排流量",
	"threshold %s was not judged: %s needs %s samples and there are %s; make the phase longer, or ask for a lower percentile":                                                                                "阈值 %s 未判定：%s 需要 %s 个样本，实际只有 %s 个。请延长阶段，或改用较低的百分位",
	"garbage collection stopped the generator for up to %s (limit %s; %s collections, %s of the time): give it more memory (GOGC), lower the rate, or use --driver wire":                                     "压测端因 GC 最长停顿 %s（上限 %s，共 %s 次，占总时间 %s）。请给它更多内存（GOGC）、降低速率，或改用 --driver wire",
	"figures include waiting for a processor: all of them were busy in %s of %s intervals (%s busy on average): lower the rate, or give generator and target machines of their own":                          "数据包含等待 CPU 的时间：%[2]s 个区间中有 %[1]s 个 CPU 全满（平均繁忙 %[3]s）。请降低速率，或将压测端与目标部署在不同机器上",
	"the hypervisor took %s of the processor time away, up to %s in an interval: run on a machine whose processors are not shared":                                                                           "宿主机抢占了 %s 的 CPU 时间，单个区间最多 %s。请使用独占 CPU 的机器",
	"phase %s made %s sends a second, %s of what this machine's loopback takes (%s): the machine was measured, not the broker; lower the rate, or use larger machines":                                       "阶段 %s 每秒发送 %s 次，达到本机回环极限的 %s（%s）：测到的是机器而不是 Broker。请降低速率，或换用更大的机器",
	"phase %s stored %s MB a second, %s of what this machine's disk takes (%s): the disk was measured, not the broker; lower the rate, or use a faster disk":                                                 "阶段 %s 每秒写入 %s MB，达到本机磁盘极限的 %s（%s）：测到的是磁盘而不是 Broker。请降低速率，或换用更快的磁盘",
	"the last of the results could not be written (%s): make room or choose another --out":                                                                                                                   "最后一部分结果无法写入（%s）。请清理空间，或用 --out 指定其他位置",
	"the run was stopped after %s: %s; what was measured until then is kept":                                                                                                                                 "压测进行 %s 后停止：%s。此前的测量已保留", "interrupted by %s": "被 %s 中断",
	"after %s of load the compilers of the Java nodes were still at work: the nodes get faster yet": "施加负载 %s 后，Java 节点的 JIT 编译仍在进行：节点还会变快",
	"the run was interrupted after %s; what was measured until then is kept":                        "压测进行 %s 后中断。此前的测量已保留",
	"%s died %s into the run (%s): its log is %s; what was measured until then is kept":             "%s 在压测进行 %s 时意外退出（%s）：日志见 %s。此前的测量已保留", "its process ended": "进程已结束",
	"results could not be written %s into the run (%s): make room or choose another --out; what was written until then is kept":                                                      "压测进行 %s 时结果无法写入（%s）：请清理空间，或用 --out 指定其他位置。此前写入的内容已保留",
	"the disk of %s is full (%s used, %s MB free; brokers refuse writes above %s): free space, or put the data elsewhere with --data or TMPDIR":                                      "%s 所在磁盘已满（已用 %s，剩余 %s MB，超过 %s 时 Broker 拒绝写入）：请清理空间，或用 --data 或 TMPDIR 把数据放到别处",
	"the disk of %s is %s full, and the limit is %s, because from 85%% on brokers delete messages before their time: free space, or allow more, for example with --set maxDisk=90%%": "%s 的磁盘已用 %s，上限为 %s，因为从 85%% 起 Broker 会提前删除消息。请清理空间，或调高上限，例如 --set maxDisk=90%%",
	"brokers refused in more than %s different ways; these are the others":                                                                                                           "Broker 的拒绝原因超过 %s 种，此为其余部分",
	"what this run created stays on the cluster, for other shards may still need it; remove it when all have ended: %s":                                                              "本次创建的资源仍留在集群上，因为其他压测端可能还要用到；全部结束后请删除：%s",
	"what this run created could not all be removed from the cluster; remove it with mqadmin: %s":                                                                                    "本次创建的资源未能全部从集群删除，请用 mqadmin 删除：%s",
	"%s of %s faults were left out, because %s is not possible here: %s":                                                                                                             "%[2]s 次故障中有 %[1]s 次被略去，因为此处无法执行%[3]s：%[4]s",

	"no replica takes over from a master on %s, so its faults only show how long it was away: choose a target with controllers, such as go-controller, to see a failover": "%s 上没有节点会接替主节点，故障结果反映的是它离线的时长。如需观察主从切换，请选择带 Controller 的目标，例如 go-controller",
	"nobody takes the place of a master on %s, so that its faults show how long it was away: choose a target with controllers, such as go-controller, to see a failover":  "%s 上没有节点会接替主节点，故障结果反映的是它离线的时长。如需观察主从切换，请选择带 Controller 的目标，例如 go-controller",

	"%s is back": "%s 已恢复", "%s is back; it was struck %s late, when a replica could take its place": "%s 已恢复；为等待可接替的副本，故障推迟了 %s",
	"%s is back; no replica could take its place, also not after %s": "%s 已恢复；等待 %s 后仍没有可接替的副本",
	"takes no message for %s": "%s 内不取消息",
	"%s now, %s before":       "现有 %s 个，之前 %s 个", "%s members, %s before": "现有 %s 个成员，之前 %s 个",
	"there was no member to leave": "没有可退出的成员",
	"%s left, %s came %s later":    "%s 退出，%[3]s 后 %[2]s 加入",
	"set to %s in %s queues":       "%[2]s 个队列已重置到 %[1]s", "set to %s in 1 queue": "1 个队列已重置到 %s",
	"the first message": "第一条消息", "the end": "末尾", "offset %s": "位点 %s", "the start of phase %s": "阶段 %s 开始时",
	"set to %s before in %s queues": "%[2]s 个队列已重置到 %[1]s 之前", "set to %s before in 1 queue": "1 个队列已重置到 %s 之前",
	"%s of %s offered": "%s（施加 %s）",
	"log of %s":        "%s 日志",
	"%s left; the run ended before another came":                                             "%s 退出，压测在新成员加入之前结束",
	"%s left; no other had to join, because the group was changed meanwhile":                 "%s 退出；消费组同时有变动，无需新成员加入",
	"%s; the run ended before another had queues":                                            "%s；压测在新成员分得队列之前结束",
	"%s; it could not commit where it was":                                                   "%s；退出时未能提交位点",
	"clients had not been served for a while when it struck: leave more time between faults": "故障发生时客户端已有一段时间得不到服务，请拉长故障间隔",
	"a client that connects anew was still not served when the fault was no longer watched":  "观察结束时，新建客户端仍得不到服务",
	"whether messages are missing is not known: %s":                                          "是否缺失消息不得而知：%s",
	"the run was over before it: nothing was done to the node":                               "压测已经结束，未对节点执行任何操作", "the run ended before the member had joined": "新成员加入之前压测已经结束",
	"this target was not started by the run: nothing was done to it": "目标不是由本次压测启动的，未对它执行任何操作",

	"the log %s.hlog is missing": "缺少日志 %s.hlog", "the log %s.hlog is incomplete: %s": "日志 %s.hlog 不完整：%s",
	"the timeline is missing": "缺少时间线", "the timeline is missing: %s": "缺少时间线：%s", "the timeline ends early at line %s: %s": "时间线在第 %s 行提前结束：%s",
	"line %s of the timeline is not readable and is left out: %s": "时间线第 %s 行无法读取，已忽略：%s", "the ledger could not be read: %s": "对账数据无法读取：%s",

	// Notes of the commands that make or compare runs.
	"runs left out because they were broken off and made again: %s":                  "中断后已重做、因而略去的运行：%s 次",
	"the machine was not quiet when it began: %s of its processors was in use":       "开始时机器并不空闲：CPU 已占用 %s",
	"before %s of %s runs the machine was busy with something else for more than %s": "%[2]s 次运行中，有 %[1]s 次之前机器忙于其他任务超过 %[3]s",
	"left out: %s": "已略去：%s",

	"the run did not reach its end: rmqbench was killed, or is still running. What was measured until then is kept; run it again for a whole result": "压测没有跑完：rmqbench 被终止，或仍在运行。此前的测量已保留，需要完整结果请重新压测",
	"%s missing of %s (%s): the load was not whole; merge again with the run of each":                                                                "共 %[2]s 个压测端，缺少 %[1]s（%[3]s）：负载不完整，请补齐后重新合并",

	"%s shard is": "%s 个", "%s shards are": "%s 个",
	"shard %s has no ledger, so its messages are not accounted for: %s": "压测端 %s 没有对账数据，其消息未计入：%s",

	"the workload that the runs carry cannot be read, so each shard judged the thresholds for itself: %s": "结果中的场景内容无法读取，阈值由各压测端分别判定：%s",

	"the target could not be started: %s": "目标未能启动：%s", "stopping the target: %s": "停止目标时出错：%s", "%s interrupted: interrupted by %s": "%s 时被 %s 中断",
	"the %s: %s here, %s there": "%s：此处为 %s，彼处为 %s", "start of %s": "启动 %s",
	"text of the workload": "场景内容", "files that the workload reads": "场景读取的文件", "faults that were left out": "略去的故障",

	"%s (it was %s)": "%s（实测 %s）", "the run broke off: %s": "压测中断：%s",
	"%s needs %s samples and had %s": "%s 需要 %s 个样本，实际只有 %s 个", "%s needs %s intervals of the phase": "%s 需要该阶段有 %s 个区间",
	"%s messages a second (%s of what arrived)":                                  "每秒 %s 条消息（占到达量的 %s）",
	"the target left so many messages unanswered that others found no place: %s": "目标有太多消息未应答，后面的消息无法发出：%s",

	// What was measured for a threshold.
	"no samples": "没有样本", "not known": "不得而知", "not judged": "未判定", "no backlog": "没有积压", "not within the phase": "阶段内未追平", "it did not end": "没有恢复",
	"not answered: %s of the messages had errors": "没有应答：%s 的消息出错",
	"not answered: %s of the messages failed":     "没有应答：%s 的消息失败", "never received: %s of the messages": "始终没有收到：%s 的消息", "too few answers": "应答太少", "%s in the %s until %s": "%s（到 %[3]s 为止的 %[2]s 内）", "by shard: %s": "各压测端：%s",
	"%s, but %s had not been consumed when the run ended": "%s，但结束时尚有 %s 条未消费",
	"%s, but %s had not come again when the run ended":    "%s，但结束时尚有 %s 条未重新投递",

	// Consistency checks of the ledger.
	"consistency check failed: %s is %s; the ledger's violations have examples": "一致性检查未通过：%s %s 处，示例见消息对账的异常明细",
	"retention has deleted messages of this run":                                "本次压测的部分消息已过期删除",
	"offsetMismatches": "位点不符", "offsetConflicts": "位点冲突", "skippedOffsets": "跳过的位点", "backwardSteps": "位点回退", "disappeared": "读后消失",

	// Words.
	"invalid": "无效", "incomplete": "未完成",
	"silent": "停止服务", "detected": "发现故障", "elected": "选出新主", "switched": "角色切换", "published": "路由更新", "served": "恢复写入",
	"readable": "恢复读取", "learned": "客户端感知", "again": "再次中断", "led": "Controller 选出新 Leader",
	"new client": "新建客户端", "controller": "Controller", "controllers": "Controller", "name server": "NameServer", "clients": "现有客户端", "new consumer": "新建消费者",
	"timeout": "超时", "not sent": "未发出", "connection lost": "连接断开", "dropped": "放弃发送", "no reply": "没有回复", "failed (kind not known)": "失败（类型不明）", "flow control": "流控",
	"lost": "丢失", "duplicated": "重复", "outOfOrder": "乱序", "corrupt": "损坏", "foreign": "外来", "unsubscribed": "未订阅", "visible": "误投递", "early": "提前", "notReplayed": "未重放",
	"kill": "强杀", "stop": "停止", "restart": "重启", "freeze": "冻结", "partition": "网络隔离", "delay": "网络延迟", "loss": "网络丢包",
	"fullDisk": "磁盘写满", "slowDisk": "磁盘变慢", "died": "意外退出", "members": "调整成员数", "churn": "成员轮换", "pause": "暂停消费", "rewind": "重置消费位点",
	"master of %s": "%s 主节点", "slave of %s": "%s 从节点", "any master": "任一主节点", "any slave": "任一从节点",
	"controller leader": "Controller Leader", "controller follower": "Controller Follower",
}
