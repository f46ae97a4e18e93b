// Tests the inline dispatcher, which runs actors on the transport's receive thread.
using System.Collections.Concurrent;
using Akka.Actor;
using Akka.Dispatch;
using Firecloud.Transport;
using Firecloud.Transport.Lanes;
using Xunit;

namespace Firecloud.Tests.Transport;

public sealed class ReceiveLaneTests
{
    [Fact]
    public void Work_waits_for_the_end_of_the_pass_and_runs_on_the_thread_that_receives()
    {
        var ran = new List<int>();
        OnThread(TimeSpan.MaxValue, lane =>
        {
            lane.Enter();
            var thread = Environment.CurrentManagedThreadId;
            Assert.True(ReceiveLane.TryAdd(new Work(() => Add(1, then: new Work(() => Add(3))))));
            Assert.True(ReceiveLane.TryAdd(new Work(() => Add(2))));
            Assert.Empty(ran);
            lane.Run();
            Assert.Equal([1, 2, 3], ran);
            lane.Run();
            Assert.Equal(3, ran.Count);

            void Add(int number, Work? then = null)
            {
                Assert.Equal(thread, Environment.CurrentManagedThreadId);
                ran.Add(number);
                if (then is not null)
                    Assert.True(ReceiveLane.TryAdd(then));
            }
        });
        // The test thread is not bound to an inline work queue.
        Assert.False(ReceiveLane.TryAdd(new Work(() => { })));
    }

    [Fact]
    public void What_follows_slow_work_is_left_to_the_thread_pool()
    {
        using var done = new CountdownEvent(2);
        OnThread(ReceiveLane.Most, lane =>
        {
            lane.Enter();
            var threads = new ConcurrentBag<int>();
            ReceiveLane.TryAdd(new Work(() => SpinWait.SpinUntil(() => false, ReceiveLane.Most + ReceiveLane.Most)));
            for (var i = 0; i < 2; i++)
                ReceiveLane.TryAdd(new Work(Signal));
            lane.Run();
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
    public async Task An_actor_of_the_lane_handles_frames_where_they_arrive_and_all_else_on_the_thread_pool(bool isOn)
    {
        var lane = AkkaOverUdp.Config.GetConfig(FrameWays.Lane);
        var executor = isOn ? lane.GetString("executor") : "default-executor";
        var hocon = $"{FrameWaysTests.Frames}\n{FrameWays.Lane}.executor = \"{executor}\"";
        await using var a = UdpSystem.Start(hocon: hocon);
        await using var b = UdpSystem.Start(hocon: FrameWaysTests.Frames);
        var threads = new ConcurrentQueue<(object Message, string? Thread)>();
        var echo = a.System.ActorOf(Props.Create(() => new Echo(threads)).WithDispatcher(FrameWays.Lane), "laned");
        await a.System.ActorSelection(echo.Path).ResolveOne(UdpSystem.Timeout);
        FrameWays.Of(a.System).Open(echo);
        await b.TalkWith(a);
        var remote = FrameWays
            .Of(b.System)
            .To(((ExtendedActorSystem)b.System).Provider.ResolveActorRef($"{a.Address}/user/laned"));
        // Frames are sent one at a time, because a slow pass hands its remaining work to the thread pool.
        for (byte i = 0; i < 10; i++)
        {
            remote.Tell(new Frame((byte[])[i]), FrameWaysTests.RecorderOf(b));
            await UdpSystem.Until(() => b.Received.Count == i + 1, "the response");
        }
        Assert.Equal(Enumerable.Range(0, 10), b.Received.Select(m => (int)((Frame)m).Bytes.Span[0]));
        echo.Tell("local");
        await UdpSystem.Until(() => threads.Count == 11, "the local message");
        Assert.Equal(10, threads.Count(t => t.Message is Frame && t.Thread == "firecloud-udp-receive" == isOn));
        Assert.NotEqual("firecloud-udp-receive", threads.Last().Thread);
    }

    [Fact]
    public async Task Work_that_begins_on_the_thread_pool_is_followed_by_what_it_brings_about()
    {
        var order = new ConcurrentQueue<string>();
        var done = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var second = new Work(() =>
        {
            order.Enqueue("second");
            done.SetResult();
        });
        ReceiveLane.BeginOnPool(new Work(() => order.Enqueue(ReceiveLane.TryAdd(second) ? "first" : "no inline queue")));
        await done.Task.WaitAsync(UdpSystem.Timeout);
        Assert.Equal(["first", "second"], order);
    }

    [Fact]
    public async Task An_actor_that_may_block_gets_only_quick_frames_where_they_arrive_and_all_in_order()
    {
        var hocon = $$"""
            {{FrameWaysTests.Frames}}
            {{FrameWays.Lane}}.executor = "{{AkkaOverUdp.Config.GetString($"{FrameWays.Lane}.executor")}}"
            {{BlockingActorMailbox.Id}}.mailbox-type = "{{AkkaOverUdp.Config.GetString(
                $"{BlockingActorMailbox.Id}.mailbox-type"
            )}}"
            """;
        await using var a = UdpSystem.Start(hocon: hocon);
        await using var b = UdpSystem.Start(hocon: FrameWaysTests.Frames);
        var threads = new ConcurrentQueue<(object Message, string? Thread)>();
        var props = Props.Create(() => new Echo(threads)).WithDispatcher(FrameWays.Lane).WithMailbox(BlockingActorMailbox.Id);
        FrameWays.Of(a.System).Open(a.System.ActorOf(props, "laned"));
        await b.TalkWith(a);
        var remote = FrameWays
            .Of(b.System)
            .To(((ExtendedActorSystem)b.System).Provider.ResolveActorRef($"{a.Address}/user/laned"));
        for (byte i = 0; i < 200; i++)
        {
            remote.Tell(new Frame((byte[])[i]), FrameWaysTests.RecorderOf(b));
            if (i % 10 == 9)
                await UdpSystem.Until(() => b.Received.Count == i + 1, "the responses");
        }
        Assert.Equal(Enumerable.Range(0, 200), b.Received.Select(m => (int)((Frame)m).Bytes.Span[0]));
        var onLane = threads.Where(t => t.Thread == "firecloud-udp-receive").ToList();
        Assert.NotEmpty(onLane);
        Assert.All(onLane, t => Assert.True(IsQuick(t.Message)));
    }

    private static bool IsQuick(object message) => message is Frame frame && frame.Bytes.Span[0] % 3 != 0;

    private static void OnThread(TimeSpan limit, Action<ReceiveLane> test)
    {
        Exception? found = null;
        var thread = new Thread(() => found = Record.Exception(() => test(new ReceiveLane { Limit = limit })));
        thread.Start();
        thread.Join();
        Assert.Null(found);
    }

    private sealed class Work(Action action) : IRunnable
    {
        public void Run() => action();

        public void Execute() => action();
    }

    private sealed class Echo(ConcurrentQueue<(object, string?)> threads) : UntypedActor
    {
        protected override void PreStart() => BlockingActorMailbox.SetQuick(Context, IsQuick);

        protected override void OnReceive(object message)
        {
            threads.Enqueue((message, Thread.CurrentThread.Name));
            if (message is Frame)
                Sender.Tell(message, Self);
        }
    }
}
