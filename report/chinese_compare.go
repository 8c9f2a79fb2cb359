package report

// chineseCompare are the Chinese texts of comparisons, by their English formats.
var chineseCompare = map[string]string{
	"rmqbench comparison":  "rmqbench 对比",
	"%s against %s":        "%s 对比 %s",
	"%s against %d others": "%s 对比其他 %d 个",
	"Compared with":        "基准",
	"Workload":             "场景",
	"Runs":                 "运行",
	"Varied":               "变化的配置",
	"%s of each":           "各 %s 次",
	"%s in %d of %d runs":  "%[1]s（%[3]d 次运行中的 %[2]d 次）",

	// The answer.
	"Not comparable":                     "不可比较",
	"Nothing to compare":                 "没有可比较的内容",
	"Better":                             "更好",
	"Worse":                              "更差",
	"Different":                          "有差异",
	"No difference shown":                "未显示差异",
	"Too few runs":                       "运行次数太少",
	"They differ":                        "有差异",
	"Noise floor":                        "噪声水平",
	"Not steady":                         "不稳定",
	"none shown":                         "未显示",
	"The runs have no figure in common.": "这些运行没有共同的指标。",
	"These runs are not comparable, and were compared only because --force was given. %s": "本对比因指定强制比较而进行，结果不能按字面理解。%s",
	"%s's %s is %s times that of %s.": "%[1]s 的 %[2]s 是 %[4]s 的 %[3]s 倍。",
	"%s's %s is the same as that of %s, in too few runs to tell a difference from chance.": "%s 的 %s 与 %s 相同，但运行次数太少，无法区分差异与偶然。",
	"%s's %s is %s times that of %s, from too few runs to tell a difference from chance.":  "%[1]s 的 %[2]s 是 %[4]s 的 %[3]s 倍，但运行次数太少，无法区分差异与偶然。",
	"%s's %s is %s and that of %s %s, from too few runs to tell a difference from chance.": "%s 的 %s 是 %s，而 %s 是 %s，但运行次数太少，无法区分差异与偶然。",
	"%s's %s is %s, and that of %s is %s.":                                                 "%s 的 %s 是 %s，而 %s 是 %s。",
	"%s has no %s, because %s; that of %s is %s.":                                          "%s 没有 %s，因为%s；%s 是 %s。",
	"too many messages had errors":                                                         "出错的消息太多", "clients were not served again": "客户端没有恢复服务",
	"No difference between %s and %s was shown in %s%s.":                    "%s 与 %s 在 %s 上未显示差异%s。",
	"; a change of %s would have been":                                      "；若变化达到 %s，则会显示出来",
	"; with so much noise, only a change by a factor of %s would have been": "；噪声如此之大，只有 %s 倍的变化才会显示出来",
	"Of %d sides, %s does best. %s":                                         "%d 个对象中，%s 最好。%s",
	"Best %s":                                                               "最好的 %s", "Middle %s": "居中的 %s", "Worst %s": "最差的 %s",
	"equal": "相等", "as it is": "默认", "from 0": "从 0 起",
	"%s %s, %s %s": "%s %s，%s %s", "%s: %s": "%s：%s", "%s, %s": "%s，%s",
	"%s; lower is better": "%s；越低越好", "%s; higher is better": "%s；越高越好",

	// What to bear in mind.
	"%s (%s): %s.":         "%s（%s）：%s。",
	"The workloads differ": "场景不同", "the runs did not carry the same load": "各次运行的负载不一样",
	"The seeds differ": "随机种子不同", "arrivals, sizes and keys are not the same": "发送时刻、消息大小和键都不相同",
	"The machines differ": "机器不同", "the ratios are those of the machines too": "比值中包含机器本身的差别",
	"The drivers differ": "客户端驱动不同", "the ratios are those of the client libraries too": "比值中包含客户端库的差别",
	"The warm-ups differ": "预热不同", "`rmqbench compare` makes them alike": "用 `rmqbench compare` 运行则预热一致",
	"longer, for nodes in Java": "为 Java 节点加长", "as in the workload": "按场景文件",
	"The filesystems of the nodes' data differ": "节点数据所在的文件系统不同", "flushing does not cost the same on each": "刷盘的代价各不相同",
	"The versions of rmqbench differ": "rmqbench 的版本不同", "the measuring code is not the same": "测量代码不一样",
	"The generators had different numbers of threads (GOMAXPROCS)": "压测端线程数（GOMAXPROCS）不同", "one may have been slower by itself": "其中一个可能本身就更慢",
	"The setting %s differs": "配置项 %s 不同", "the brokers did not give the same guarantees": "各 Broker 对消息的保证不同",
	"Not every side has %s: the answer is about another figure.":                                             "并非每一方都有 %s：结论针对的是另一项指标。",
	"Run %s is a shard, a part of one load: merge the shards with `rmqbench merge`, and compare the result.": "%s 只是负载的一个分片：请先用 `rmqbench merge` 合并各分片，再比较合并后的结果。",
	"Run %s was given twice.": "运行 %s 给出了两次。", "Every run": "每次运行",
	"Not valid as a measurement: %d of %d runs, which “Runs” names. What they measured counts all the same, so take the answer with care.": "%[2]d 次运行中有 %[1]d 次作为测量无效，见“运行”一节。其数据仍然计入，因此请谨慎看待结论。",
	"Not valid as a measurement: %d of %d runs of %s. What they measured counts all the same, so take the answer with care.":               "%[3]s 的 %[2]d 次运行中有 %[1]d 次作为测量无效。其数据仍然计入，因此请谨慎看待结论。",
	"Acknowledged messages were lost: %s.": "已确认的消息有丢失：%s。",
	"Messages arrived damaged: %s.":        "收到的消息有损坏：%s。",
	"%[1]s in %[2]s":                       "%[2]s，共 %[1]s 条",
	"%s, %s lost":                          "%s，丢失 %s 条",
	"The threshold %s failed in %s.":       "%[2]s未通过阈值 %[1]s。",
	"%d of %d runs":                        "%[2]d 次运行中有 %[1]d 次",
	"%d of %d runs of %s":                  "%[3]s 的 %[2]d 次运行中有 %[1]d 次",
	"The frequency governors differ":       "CPU 调频策略不同", "the processors did not run equally fast": "CPU 的运行速度不一样",
	"All processors were busy in %s: the figures include waiting for one.":                                                       "%s所有 CPU 全满：数据包含等待 CPU 的时间。",
	"No run of %s reached its end: the figures are of what was measured until then.":                                             "%s 没有一次运行跑完，指标只涵盖中断之前的部分。",
	"Broken off, and left out of the figures: %d of %d runs of %s.":                                                              "%[3]s 的 %[2]d 次运行中有 %[1]d 次中断，其指标未计入。",
	"There is one run of each: a ratio without an interval, which proves little. Make %d of each, in turn.":                      "每方只有一次运行：没有区间的比值说明不了什么。请轮流各运行 %d 次。",
	"The brokers did not take a setting: %s is %s.":                                                                              "Broker 没有采用设置：%s 为 %s。",
	"A side has only %s: a difference can be shown from %d on.":                                                                  "有一方只有 %s：至少 %d 次才能显示差异。",
	"The runs of each side followed each other instead of taking turns: a machine that changed meanwhile shows as a difference.": "各方的运行是先后进行而非轮流进行：期间机器的变化会表现为差异。",
	"Phase %s is not in every run; without it: %s.":                                                                              "阶段 %s 并非每次运行都有；缺少它的是：%s。",

	// The evidence.
	"Each against %s": "各方与 %s 对比", "Figure": "指标",
	"Whole run": "整个运行", "Resources and ledger": "资源与消息对账", "Every other figure": "其他所有指标", "%s, more": "%s，更多", "%s, medians": "%s，中位数",
	"Medians over the runs. Latencies count from the intended time unless the name says otherwise. ↓ lower is better, ↑ higher is better.": "各次运行的中位数。除非名称另有说明，延迟从计划发送时刻起计。↓ 越低越好，↑ 越高越好。",
	"Ratios are to %s, with the interval in which they lie (95%%, by drawing the runs anew); better and worse need " +
		"the interval, the rank test and the smallest effect worth naming; otherwise no difference was shown, which does not prove that there is none.": "比值相对于 %s，并附其所在区间（95%%，对运行重新抽样得出）；要称为更好或更差，区间、秩检验和值得一提的最小变化必须都成立；否则即为未显示差异，但这并不证明没有差异。",
	"The runs have no phase in common.": "这些运行没有共同的阶段。",
	"%s were compared on this page. Up to one in twenty would differ by chance where there is no difference at all: " +
		"believe a pattern, or a figure that you had chosen before, rather than a single surprise.": "本页比较了 %s。即使毫无差异，也会有至多二十分之一的指标偶然不同：请相信整体规律或事先选定的指标，而不是个别意外。",
	"What was compared": "比较对象", "Side": "一方", "Run": "运行", "Verdict": "判定", "Ratio": "比值", "The pause between two runs was %s in the median and %s at most, including stop and start of the target.": "两次运行之间的间隔中位数为 %s，最长 %s，含目标的停止与启动。",

	// Figures.
	"Messages duplicated": "重复的消息", "Messages out of order": "乱序的消息", "Messages corrupt": "损坏的消息",
	"Sends failed": "失败的发送", "Sends without an answer": "没有应答的发送", "Sends acknowledged": "已确认的发送",
	"CPU of the nodes per message": "节点每条消息的 CPU", "Own memory of the nodes, peak": "节点自有内存峰值",
	"Slaves behind, p50": "Slave 落后量 p50", "Slaves behind, p99": "Slave 落后量 p99", "Slaves behind, at most": "Slave 落后量最大值", "Time to catch up of a slave that was away": "离线 Slave 追平所需时间",
	"Highest lag": "最大消息积压", "Lateness of the generator, p99": "压测端发送滞后 p99",
	"new producers wait": "新建生产者中断时长", "new consumers wait": "新建消费者中断时长", "producers wait": "生产者中断时长", "consumers wait": "消费者中断时长",
	"send %s": "发送 %s", "receive %s": "接收 %s", "reply %s": "应答 %s", "delayed messages late, %s": "延时消息延后 %s", "%s from the call": "%s（从实际调用起计）",
	"time to catch up": "追平用时", "drained per second": "每秒消化", "acknowledged per second": "发送吞吐量", "error rate": "错误率",
	"share not received": "未收到比例", "error rate, %s": "错误率，%s", "per second, %s": "每秒，%s", "received per second": "消费吞吐量",
	"offered per second": "施加速率", "offered per second, %s": "施加速率（%s）",
	"An older rmqbench counted the rates of %s by due time, so they are left out: repeat those runs to compare throughput.": "%s 的速率由旧版 rmqbench 按计划发送时刻统计，因此不参与比较：如需比较吞吐量，请重新运行。",

	// Plots.
	"not valid as a measurement":                            "作为测量无效",
	"%s of every run, in the order in which they were made": "每次运行的 %s，按运行先后排列",

	// A against A.
	"From %s of each side, no difference in %s could be shown, however large.":                                                           "每方 %s，%s 上无论多大的差异都无法显示。",
	"With %d runs of each side, this machine shows a difference in %s from %s on.":                                                       "每方 %d 次运行时，这台机器在 %s 上至少相差 %s 才能显示差异。",
	"The same target differs from itself in %s (%s times): this machine changed while it measured. Make it quieter, or the runs longer.": "同一目标在 %s 上与自身不同（%s 倍）：测量期间机器发生了变化。请让机器更安静，或让运行更长。",
	"What could be seen": "可以看出的差异", "Median": "中位数", "Ratio of A to A": "A 与 A 之比", "Seen from": "起始可见",
	"= as it must be": "= 理应如此", "≠ differs from itself": "≠ 与自身不同",
	"The same target took both sides. \"Seen from\" is the smallest change that as many runs would show four times in five. " +
		"%d of %d figures differ from themselves; up to one in twenty does so by chance.": "双方是同一目标。“起始可见”是同样多的运行五次中有四次能显示出来的最小变化。%[2]d 个指标中有 %[1]d 个与自身不同；至多二十分之一属于偶然。",

	// The matrix.
	"Matrix": "矩阵", "Matrix of the other phases": "其他阶段的矩阵", "%s (%s), by %s": "%s（%s），按 %s",
	"Medians over the runs of each cell. No cell is marked as better or worse: a side has too few runs to tell that from chance.":                                                          "每格为其各次运行的中位数。有一方运行次数过少，无法与偶然波动区分，因此不标出好坏。",
	"Medians over the runs of each cell. The stronger the colour of a cell, the worse it does in its table; the best has a ▲, the worst a ▼. A table without colours shows no difference.": "每格为其各次运行的中位数。颜色越深，在该表中越差；最好的标 ▲，最差的标 ▼。没有颜色的表未显示出差异。",

	// Faults.
	"Missing messages": "缺失的消息",
	"… detect":         "… 发现故障", "… elect": "… 选主", "… switch": "… 切换角色", "… publish": "… 更新路由",
	"… connect": "… 恢复服务", "… learn": "… 客户端感知", "… acknowledge": "… 确认消息",

	// Plots that all runs share.
	"p99 send latency over time, from the intended time":                    "发送延迟 p99 随时间变化（从计划发送时刻起计）",
	"Median send latency over time, from the intended time":                 "发送延迟中位数随时间变化（从计划发送时刻起计）",
	"Acknowledged messages per second":                                      "每秒确认的消息数",
	"Messages not committed, of the consumer group that is furthest behind": "消息积压（落后最多的消费组，未提交）",
	"Processor use of all nodes together, in cores":                         "全部节点的 CPU 占用（核）",
	"Own memory of all nodes together":                                      "全部节点的自有内存",
	"Send latency by percentile, from the intended time, without warm-up":   "发送延迟百分位分布（从计划发送时刻起计，不含预热）",
}
