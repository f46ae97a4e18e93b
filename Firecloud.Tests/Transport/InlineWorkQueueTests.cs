// Tests the inline dispatcher, which runs actors on the transport's receive thread.
using System.Collections.Concurrent;
using System.Diagnostics;
using Akka.Actor;
using Akka.Dispatch;
using Firecloud.Common.Dispatching;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport;
using Firecloud.Transport.Remoting;
using Xunit;

namespace Firecloud.Tests.Transport;

public sealed class InlineWorkQueueTests
{
    [Fact]
    public void InlineWorkQueue_executes_queued_work_in_order_on_its_own_thread_when_Run_is_called()
    {
        var ran = new List<int>();
        RunOnNewThread(TimeSpan.MaxValue, queue =>
        {
            queue.BindToCurrentThread();
            var thread = Environment.CurrentManagedThreadId;
            Assert.True(InlineWorkQueue.TryAdd(new WorkItem(() => Add(1, then: new WorkItem(() => Add(3))))));
            Assert.True(InlineWorkQueue.TryAdd(new WorkItem(() => Add(2))));
            Assert.Empty(ran);
            queue.Run();
            Assert.Equal([1, 2, 3], ran);
            queue.Run();
            Assert.Equal(3, ran.Count);

            void Add(int number, WorkItem? then = null)
            {
                Assert.Equal(thread, Environment.CurrentManagedThreadId);
                ran.Add(number);
                if (then is not null)
                    Assert.True(InlineWorkQueue.TryAdd(then));
            }
        });
        // The test thread is not bound to an inline work queue.
        Assert.False(InlineWorkQueue.TryAdd(new WorkItem(() => { })));
    }

    [Fact]
    public void InlineWorkQueue_moves_remaining_work_to_the_thread_pool_after_its_time_limit()
    {
        using var done = new CountdownEvent(2);
        RunOnNewThread(InlineWorkQueue.DefaultTimeLimit, queue =>
        {
            queue.BindToCurrentThread();
            var threads = new ConcurrentBag<int>();
            InlineWorkQueue.TryAdd(
                new WorkItem(() =>
                {
                    // The timeout of SpinUntil uses a coarser clock than the queue, and can end too early.
                    var startedAt = Stopwatch.GetTimestamp();
                    SpinWait.SpinUntil(() => Stopwatch.GetElapsedTime(startedAt) > InlineWorkQueue.DefaultTimeLimit);
                })
            );
            for (var i = 0; i < 2; i++)
                InlineWorkQueue.TryAdd(new WorkItem(Signal));
            queue.Run();
            Assert.True(done.Wait(TimeSpan.FromSeconds(20)));
            Assert.DoesNotContain(Environment.CurrentManagedThreadId, threads);

            void Signal()
            {
                threads.Add(Environment.CurrentManagedThreadId);
                done.Signal();
            }
        });
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Inline_dispatcher_runs_remote_messages_on_the_receive_thread_and_local_ones_on_the_pool(
        bool isInlineEnabled
    )
    {
        var dispatcherConfig = AkkaOverUdp.Config.GetConfig(FrameFastPath.InlineDispatcherId);
        var executor = isInlineEnabled ? dispatcherConfig.GetString("executor") : "default-executor";
        var hocon = $"{FrameFastPathTests.FrameSerializerHocon}\n{FrameFastPath.InlineDispatcherId}.executor = \"{executor}\"";
        await using var a = UdpSystem.Start(hocon: hocon);
        await using var b = UdpSystem.Start(hocon: FrameFastPathTests.FrameSerializerHocon);
        var threads = new ConcurrentQueue<(object Message, string? Thread)>();
        var echo = a.System.ActorOf(
            Props.Create(() => new Echo(threads)).WithDispatcher(FrameFastPath.InlineDispatcherId),
            "laned"
        );
        await a.System.ActorSelection(echo.Path).ResolveOne(UdpSystem.Timeout);
        FrameFastPath.For(a.System).Register(echo);
        await b.PingBothDirections(a);
        var remote = FrameFastPath
            .For(b.System)
            .Wrap(((ExtendedActorSystem)b.System).Provider.ResolveActorRef($"{a.Address}/user/laned"));
        // Send each frame only after the previous response has arrived. A batch of frames could exceed the receive thread's time
        // limit, and the remaining frames would then run on the thread pool.
        for (byte i = 0; i < 10; i++)
        {
            remote.Tell(new Frame((byte[])[i]), FrameFastPathTests.GetRecorder(b));
            await Polling.UntilAsync(() => b.Received.Count == i + 1, "the response");
        }
        Assert.Equal(Enumerable.Range(0, 10), b.Received.Select(m => (int)((Frame)m).Bytes.Span[0]));
        echo.Tell("local");
        await Polling.UntilAsync(() => threads.Count == 11, "the local message");
        Assert.Equal(10, threads.Count(t => t.Message is Frame && t.Thread == "firecloud-udp-receive" == isInlineEnabled));
        Assert.NotEqual("firecloud-udp-receive", threads.Last().Thread);
    }

    [Fact]
    public async Task Work_item_on_the_thread_pool_can_queue_further_work_to_run_inline()
    {
        var order = new ConcurrentQueue<string>();
        var done = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var second = new WorkItem(() =>
        {
            order.Enqueue("second");
            done.SetResult();
        });
        Workers.Pool.QueueChain(new WorkItem(() => order.Enqueue(InlineWorkQueue.TryAdd(second) ? "first" : "no inline queue")));
        await done.Task.WaitAsync(UdpSystem.Timeout);
        Assert.Equal(["first", "second"], order);
    }

    [Fact]
    public void TryAddOnWorker_succeeds_only_on_a_pool_thread_that_is_running_inline_work()
    {
        var work = new WorkItem(() => { });
        RunOnNewThread(TimeSpan.MaxValue, queue =>
        {
            Assert.False(InlineWorkQueue.TryAddOnWorker(work));
            InlineWorkQueue.RunOnWorker(new WorkItem(() => Assert.True(InlineWorkQueue.TryAddOnWorker(work))), Workers.Pool);
            Assert.False(InlineWorkQueue.TryAddOnWorker(work));
            queue.BindToCurrentThread();
            Assert.False(InlineWorkQueue.TryAddOnWorker(work));
        });
    }

    [Fact]
    public async Task Chain_dispatcher_never_runs_an_actor_on_the_receive_thread()
    {
        const string id = FrameFastPath.ChainDispatcherId;
        var hocon = $$"""
            {{FrameFastPathTests.FrameSerializerHocon}}
            {{id}}.executor = "{{AkkaOverUdp.Config.GetString($"{id}.executor")}}"
            {{id}}.receive-thread = {{AkkaOverUdp.Config.GetString($"{id}.receive-thread")}}
            """;
        await using var a = UdpSystem.Start(hocon: hocon);
        var threads = new ConcurrentQueue<(object Message, string? Thread)>();
        var echo = a.System.ActorOf(Props.Create(() => new Echo(threads)).WithDispatcher(id));
        await a.System.ActorSelection(echo.Path).ResolveOne(UdpSystem.Timeout);
        RunOnNewThread(TimeSpan.MaxValue, queue =>
        {
            // The queue is never run, so the actor receives a message only if it runs on another thread.
            queue.BindToCurrentThread();
            for (var i = 1; i <= 10; i++)
            {
                echo.Tell("message");
                Assert.True(SpinWait.SpinUntil(() => threads.Count == i, UdpSystem.Timeout));
            }
        });
        Assert.Equal(id, AkkaOverUdp.Config.GetString("akka.remote.use-dispatcher"));
    }

    [Fact]
    public async Task BlockingActorMailbox_runs_only_non_blocking_frames_inline_and_preserves_order()
    {
        var hocon = $$"""
            {{FrameFastPathTests.FrameSerializerHocon}}
            {{FrameFastPath.InlineDispatcherId}}.executor = "{{AkkaOverUdp.Config.GetString($"{FrameFastPath.InlineDispatcherId}.executor")}}"
            {{BlockingActorMailbox.Id}}.mailbox-type = "{{AkkaOverUdp.Config.GetString(
                $"{BlockingActorMailbox.Id}.mailbox-type"
            )}}"
            """;
        await using var a = UdpSystem.Start(hocon: hocon);
        await using var b = UdpSystem.Start(hocon: FrameFastPathTests.FrameSerializerHocon);
        var threads = new ConcurrentQueue<(object Message, string? Thread)>();
        var props = Props
            .Create(() => new Echo(threads))
            .WithDispatcher(FrameFastPath.InlineDispatcherId)
            .WithMailbox(BlockingActorMailbox.Id);
        FrameFastPath.For(a.System).Register(a.System.ActorOf(props, "laned"));
        await b.PingBothDirections(a);
        var remote = FrameFastPath
            .For(b.System)
            .Wrap(((ExtendedActorSystem)b.System).Provider.ResolveActorRef($"{a.Address}/user/laned"));
        for (byte i = 0; i < 200; i++)
        {
            remote.Tell(new Frame((byte[])[i]), FrameFastPathTests.GetRecorder(b));
            if (i % 10 == 9)
                await Polling.UntilAsync(() => b.Received.Count == i + 1, "the responses");
        }
        Assert.Equal(Enumerable.Range(0, 200), b.Received.Select(m => (int)((Frame)m).Bytes.Span[0]));
        var ranInline = threads.Where(t => t.Thread == "firecloud-udp-receive").ToList();
        Assert.NotEmpty(ranInline);
        Assert.All(ranInline, t => Assert.True(IsNonBlocking(t.Message)));
    }

    private static bool IsNonBlocking(object message) => message is Frame frame && frame.Bytes.Span[0] % 3 != 0;

    private static void RunOnNewThread(TimeSpan limit, Action<InlineWorkQueue> test)
    {
        Exception? failure = null;
        var thread = new Thread(() => failure = Record.Exception(() => test(new InlineWorkQueue { TimeLimit = limit })));
        thread.Start();
        thread.Join();
        Assert.Null(failure);
    }

    private sealed class WorkItem(Action action) : IRunnable
    {
        public void Run() => action();

        public void Execute() => action();
    }

    private sealed class Echo(ConcurrentQueue<(object, string?)> threads) : UntypedActor
    {
        protected override void PreStart() => BlockingActorMailbox.SetFilters(Context, IsNonBlocking, mustDrop: _ => false);

        protected override void OnReceive(object message)
        {
            threads.Enqueue((message, Thread.CurrentThread.Name));
            if (message is Frame)
                Sender.Tell(message, Self);
        }
    }
}
