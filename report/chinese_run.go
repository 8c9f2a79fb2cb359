package report

// chineseTexts are the Chinese texts by their English formats, a table for each
// kind of report.
var chineseTexts = []map[string]string{chineseRun, chineseParagraphs, chineseCompare, chineseCapacity, chineseGate}

// chineseNouns are what plural counts.
var chineseNouns = map[string]string{
	"cycle": "%s 次", "impossible (negative) time": "%s 个不可能的（负）时间", "message": "%s 条消息",
	"sample": "%s 个样本", "threshold": "%s 项阈值", "figure": "%s 项指标", "run": "%s 次运行", "older run": "%s 次较早的运行", "metric": "%s 项指标", "change": "%s 处变化", "broker": "%s 个 Broker",
}

// chineseRun are the short texts of the report of a run.
var chineseRun = map[string]string{
	// The first screen.
	"rmqbench report": "rmqbench 压测报告", "%[1]s against %[2]s": "%s 压测 %s", "%s against %s: %s": "%s 压测 %s：%s",
	"Valid": "有效", "The measurement is valid.": "测量结果有效。",
	"Not valid": "无效", "The measurement itself failed: do not rely on these figures.": "测量本身不成立，请勿采信以下数据。",
	"Incomplete": "未完成", "The run did not reach its end: these figures cover what was measured until then.": "压测没有跑完，以下数据只覆盖中断之前。",
	"Parts of the load are missing: these figures cover the rest.":           "部分压测结果缺失，以下数据只覆盖其余部分。",
	"The thresholds were not judged, because parts of the load are missing.": "部分压测结果缺失，未判定阈值。",
	"Target": "压测目标", "Driver": "客户端驱动", "Started": "开始时间", "Took": "用时", "not finished": "未结束",
	"Go nodes": "Go 节点", "Java nodes": "Java 节点", "external cluster": "外部集群",
	"p99 send latency": "发送延迟 p99", "Acknowledged rate": "发送吞吐量", "Messages lost": "丢失消息",
	"no message was sent": "没有发送任何消息", "busiest phase, %s, from the intended time": "最繁忙阶段 %s，从计划发送时刻起计",
	"no answer": "无应答", "busiest phase, %s: %s of the messages had errors": "最繁忙阶段 %s：%s 的消息出错",
	"busiest phase, %s: %s, p99 needs 100": "最繁忙阶段 %s：只有 %s，p99 至少需要 100 个", "; from the call %s": "；从实际调用起计 %s",
	"of %s offered in %s": "%[2]s 阶段施加 %[1]s", " (%s)": "（%s）",
	"not known": "未知", "not checked": "未检查", "not measured": "未测量", "never": "始终没有", "all": "全部", "yes": "是", "no": "否",
	"the ledger was lost with the generator":                              "对账数据随压测端一起中断",
	"the ledger was last saved some time before the generator was killed": "对账数据停留在压测端被终止之前",
	"one generator of several: `rmqbench merge` joins their ledgers":      "多个压测端之一，请用 `rmqbench merge` 合并对账",
	"no consumer group: nothing was received back":                        "没有消费组，未消费任何消息",
	"nothing was sent": "没有发送任何消息",
	"only the broker can tell what the SQL expressions of its groups let through": "消费组使用 SQL 过滤，只有 Broker 知道应投递哪些消息",
	"%s had not been consumed when the run ended, ":                               "结束时还有 %s 条未消费，",
	"what became of %s is not known, ":                                            "有 %s 条去向不明，",
	"of %s acknowledged":                                                          "共确认 %s 条", ", %s duplicated": "，重复 %s 条", ", %s out of order": "，乱序 %s 条",
	", %s corrupt": "，损坏 %s 条", ", %s unknown": "，结果未知 %s 条",

	// Thresholds.
	"Thresholds": "阈值", "Demand": "要求", "Measured": "实测", "measured %s": "实测 %s",
	"✓ passed": "✓ 达标", "✗ failed": "✗ 未达标", "– held so far": "– 暂时达标", "– missed so far": "– 暂未达标", "✗ failed: %s": "✗ 失败：%s",
	"The workload sets no thresholds.": "该场景没有设置阈值。", "The threshold failed.": "阈值未达标。", "The threshold passed.": "阈值达标。",
	"%d of %s failed.": "%[2]s中有 %[1]d 项未达标。", "All %d thresholds passed.": "%d 项阈值全部达标。",

	// Heads of columns and the like.
	"Name": "名称", "Sections": "目录", "Phase": "阶段", "Phases": "各阶段", "Planned": "计划", "Acked": "已确认", "Failed": "失败",
	"Offered/s": "施加/秒", "Acked/s": "确认/秒", "Received/s": "收到/秒", "Done/s": "完成/秒", "%s: latency": "%s：延迟", "Answered/s": "应答/秒", "Max": "最大", "Kind": "类型", "Count": "数量", "Share": "占比", "Sent": "发送",
	"Expected": "应消费", "Received": "已消费", "Missing": "缺失", "Done": "完成", "Asked": "请求", "Answered": "已应答", "Not answered": "未应答",
	"Group": "组", "Messages": "消息数", "Meaning": "含义", "Broker": "Broker", "Queue": "队列", "Queues": "队列数", "Offset": "位点",
	"Producer": "生产者", "Sequence": "序号", "Samples": "样本数", "Node": "节点", "Role": "角色", "Address": "地址", "Version": "版本",
	"Setting": "配置项", "Value": "值", "What": "事件", "Whom": "对象", "At": "时刻", "Result": "结果", "Limit": "极限", "This run": "本次",
	"First": "首次", "Last": "末次", "Host": "主机", "Shard": "分片",

	// Phases, groups, end to end.
	"%s (warm-up)": "%s（预热）", "%s (closed loop)": "%s（闭环）", "%d (retry)": "%d（重试）", "%s (%s)": "%s（%s）",
	"Errors": "错误", "Outcome": "结局", "Dropped": "已丢弃", "Send latency, from the intended time": "发送延迟（从计划发送时刻起计）",
	"Send latency, from the call (service time)": "发送延迟（从实际调用起计，即服务时间）", "Latency of sends with an error": "出错请求的延迟",
	"No phase sent anything.": "没有任何阶段发送过消息。",
	"End to end":              "端到端", "From the intended send time to the consumer": "从计划发送时刻到消费者收到",
	"Latency by percentile": "延迟分布", "By group": "按组统计", "Sent, by producer group": "发送（按生产组）",
	"Received, by consumer group": "消费（按消费组）", "Replies, by producer group": "应答（按生产组）",
	"Requests and replies": "请求与应答", "Requests": "请求", "Reply latency, from the intended time of the request": "应答延迟（从计划请求时刻起计）",
	"Precision of delayed messages": "延时消息的精度", "How late messages were delivered": "到期之后的投递",
	"Delivered": "已投递", "Early": "提前", "Late p50": "延后 p50",
	"%s came too early.":                             "%s在到期之前就被投递。",
	"They were early by %s at most, p50 %s, p99 %s.": "提前投递的消息最多提前 %s，p50 为 %s，p99 为 %s。",
	"Catching up":                                    "消化积压", "Backlogs at the start of a phase": "阶段开始时的消息积压", "Backlog": "积压", "Caught up": "消化用时",
	"Drained/s": "消化/秒", "Sent/s": "发送/秒", "✗ not in it": "✗ 本阶段未消化完",

	// Events and refusals.
	"Events": "事件", "What the workload did, and what came of it": "场景中的操作及结果",
	"What the workload did, and what came of it (the first %d of %s; all are in run.json)": "场景中的操作及结果（前 %d 条，共 %s 条，完整列表见 run.json）",
	"Rewinds": "重置消费位点", "Exact": "准确", "History": "历史消息", "Came again": "重新投递", "First after": "首条用时", "%d of %d": "%d/%d",
	"Refusals": "被 Broker 拒绝", "What brokers refused": "Broker 拒绝的发送请求", "Refusal": "拒绝原因", "code %s": "响应码 %s",
	"What helps": "处理办法", "As sent": "原文",

	// The ledger.
	"Ledger": "消息对账", "Every message, warm-up included": "全部消息（含预热）", "By consumer group": "按消费组",
	"Acknowledged": "已确认", "Failed, received": "失败但已收到", "Unknown": "结果未知", "Unknown, received": "未知但已收到", "Retried": "重试",
	"Replayed": "重放", "Redelivered": "重新投递", "Dead letters": "死信", "Dead": "死信", "Rolled back": "已回滚", "Not reached": "尚未消费",
	"Lost": "丢失", "Duplicated": "重复", "Out of order": "乱序", "Not replayed": "未重放", "Visible": "误投递", "Corrupt": "损坏", "Foreign": "外来",
	"given to the driver": "已交给客户端驱动", "stored as asked": "已按要求存储", "answered with an error, or never left": "返回错误，或没有发出",
	"stored in spite of the error: a group received them": "虽然报错，但已存储并被消费组收到", "no answer: stored or not, nobody knows": "没有应答，是否存储不得而知",
	"stored after all: a group received them": "实际已存储，并被消费组收到", "by all consumer groups together": "所有消费组合计",
	"came again: the consumer had failed them": "消费失败后重新投递", "came again: the group had been rewound": "重置消费位点后重新投递",
	"came again: not yet committed when members or a broker came or went":          "成员或 Broker 变动时位点尚未提交，因而重新投递",
	"failed until they were put into the dead letter queue":                        "反复消费失败，已进入死信队列",
	"half messages, which nobody may see; the phases count them as acked":          "半消息，不应被消费；各阶段的“已确认”包含它们",
	"acknowledged, and not consumed when the run ended: lost or not, nobody knows": "已确认，但结束时尚未消费，是否丢失不得而知",
	"acknowledged, never received by a group":                                      "已确认，但有消费组始终没有收到",
	"received again by the same group, without a cause":                            "同一消费组无故重复收到",
	"per key, where the workload asks for order":                                   "场景要求按键有序时，同一键内乱序",
	"did not come again after the group was rewound":                               "在重置位点之后，却没有重新投递",
	"delivered before they were due":                                               "到期之前就被投递",
	"rolled back, and received nevertheless":                                       "事务已回滚，却仍被消费",
	"the body is not what was sent":                                                "消息体与发送时不一致", "not of this run": "不属于本次压测",
	"Violations": "异常明细", "The first %d violations; run.json has %d": "前 %d 条异常，run.json 中共有 %d 条",

	// Faults.
	"Faults": "故障", "Fault": "故障", "How long nobody was served": "服务中断时长", "What the producers waited for": "生产者在等什么",
	"New producer": "新建生产者", "New consumer": "新建消费者", "Producers": "现有生产者", "Consumers": "现有消费者",
	"Detect": "发现故障", "Elect": "选主", "Switch": "切换角色", "Publish": "更新路由", "Connect": "恢复服务", "Learn": "客户端感知", "Acknowledge": "确认消息",
	"notice the failure": "发现故障", "elect another master": "选出新主节点", "make it take messages": "让新主节点接收消息", "tell the name servers": "更新 NameServer 路由", "serve again": "恢复服务",
	"Acknowledged before a fault, and missing afterwards": "故障前已确认、故障后缺失的消息", "Consumed": "已消费",
	"Steps after each fault": "故障后的各个步骤", "What was seen after each fault": "故障后观察到的步骤", "Step": "步骤", "Seen by": "观察来源", "After": "之后", "Earlier by at most": "最多可提前",
	"%s at %s: who waited, and for what": "%s（%s）：谁在等，在等什么", "a new producer": "新建生产者", "a new consumer": "新建消费者",
	"sent to %s": "发送到 %s", "%s from %s": "%s 消费 %s",
	"acknowledged": "已确认",

	// The machine.
	"Limits of the machine": "机器极限", "This run beside the limits": "本次压测与机器极限", "Folder": "目录", "Cores": "核数",
	"Round trip p50 and p99": "往返 p50 与 p99", "Append and sync p50 and p99": "追加并刷盘 p50 与 p99", "Syncs": "刷盘次数",
	"Timer late p50 and p99.9": "定时器偏差 p50 与 p99.9", "Recording one message": "记录一条消息", "%s and %s": "%s 和 %s", "%[1]s, %[2]s": "%s、%s",
	"Timer late, p99.9 (this run: lateness)": "定时器偏差 p99.9（本次：发送滞后）", "Sends over loopback (this run: %s)": "本机回环发送（本次：%s）",
	"Appended to the disk (this run: %s)": "磁盘追加写入（本次：%s）", "Recording, share of one core (this run: %s)": "记录开销占单核比例（本次：%s）",
	"Round trip p50 (this run: send from the call)": "往返 p50（本次：发送服务时间）", "Append and sync p50 (this run: send from the call)": "追加并刷盘 p50（本次：发送服务时间）",
	"Generator": "压测端", "Generators": "多个压测端", "Where they ran": "运行位置", "Target's clock ahead": "目标时钟超前", "Lateness of sends": "发送滞后",
	"Dropped arrivals": "放弃的发送", "Processor time": "CPU 时间", "Resident memory": "常驻内存", "Garbage collection pauses": "GC 停顿", "Own memory, peak": "自有内存峰值",
	"Processors of the machine": "整机 CPU", "%s busy": "%s 繁忙", "Stolen by the hypervisor": "被宿主机占用（steal）",
	"%s in total": "共 %s", "%s in total, the longest %s, of %s": "共 %s，最长 %s，%s",
	"Nodes and resources": "节点与资源", "Nodes": "节点", "Use of resources": "资源占用", "CPU time": "CPU 时间", "CPU per message": "每条消息 CPU",
	"Log of the master that a slave had not confirmed": "Slave 尚未确认的 Master 日志",
	"Caught up after being away":                       "离线后追平", "%s in %s": "%s，用时 %s",
	"Log of each master that a slave had not confirmed, at most": "各 Master 尚未被 Slave 确认的日志（最大值）",
	"Own memory": "自有内存", "Peak": "峰值", "Mapped files": "文件映射", "How %s was started": "%s 的启动命令",
	"Environment and settings": "环境与配置", "System": "操作系统", "Kernel": "内核", "Processor": "处理器", "Memory": "内存",
	"Filesystem of the nodes' data": "节点数据所在文件系统", "Frequency governor": "CPU 调频策略", "Workload file": "场景文件", "SHA-256 of the workload": "场景 SHA-256", "Seed": "随机种子",
	"Settings of the target": "压测目标的配置", "Settings of single nodes": "各节点单独的配置", "Disk of the nodes' data": "节点数据所在磁盘", "Kind of disk, as it says": "磁盘类型（自报）", "solid state": "固态", "rotating": "机械", "All settings in force: %s": "生效的全部配置：%s", "Scheduler of the disk": "磁盘调度器",
	"Cache of the disk": "磁盘缓存", "Mount options": "挂载选项", "Transparent huge pages": "透明大页", "Swap": "交换分区",
	"Cores that the container may use": "容器可用核数", "Memory that the container may use": "容器可用内存",
	"How to run it again": "如何重跑", "Command": "命令", "The workload as it ran": "实际运行的场景", "What could not be read": "无法读取的内容",

	// Plots and small charts.
	"Send latency over time, from the intended time": "发送延迟随时间变化（从计划发送时刻起计）", "Messages per second, planned and achieved": "每秒消息数：计划与实际",
	"End-to-end latency over time, intended send to consumer": "端到端延迟随时间变化（计划发送到消费）", "Messages that each consumer group has not committed (lag)": "各消费组的消息积压（未提交）",
	"Reply latency over time, from the intended time of the request": "应答延迟随时间变化（从计划请求时刻起计）", "Lateness of delayed messages over time": "延时消息的投递偏差随时间变化",
	"Processor use of each process, in cores": "各进程 CPU 占用（核）", "Memory of its own of each process (anonymous, without mapped files)": "各进程自有内存（匿名页，不含文件映射）",
	"Latency by percentile, without warm-up": "延迟百分位分布（不含预热）", "Backlog: acknowledged and not yet received": "消息积压：已确认、尚未消费",
	"Refused sends per second, by code and kind": "每秒被拒绝的发送请求（按响应码和类型）", "planned": "计划", "received": "已消费",
	"send, from intended time": "发送，从计划时刻起计", "send, from the call": "发送，从实际调用起计", "refused": "被拒绝",
	"%s between %s and %s": "%s 在 %s 到 %s 之间", "%s cores": "%s 核", "%s.": "%s。", "; ": "；",
	" The highest, %s, was in phase %s at %s s.": "最高值 %s 出现在 %s 阶段第 %s 秒。",
	"Over time": "随时间变化", " (from zero to the top of each row)": "（每行从零到该行最高值）", "  top %s": "  最高 %s",
	"rate planned": "计划吞吐量", "rate achieved": "实际吞吐量", "send max": "发送延迟最大值", "send p99": "发送延迟 p99", "lag %s": "积压 %s",

	"no acknowledged message was meant for a consumer group":  "没有任何已确认消息属于某个消费组",
	", at least %s not checked (no group subscribes to them)": "，至少 %s 条未检查（没有消费组订阅）",
	"Acked or rolled back": "已确认或已回滚",
	"Not received":         "未收到",
	"Did not come":         "未再投递",
	"To receive":           "应收（已确认）",
	"%s: no wait of the producers was measured.": "%s：未测得生产者的等待。",
}
