using Akka.Actor;
using Akka.Configuration;
using Firecloud.Transport;

namespace Firecloud.Bench.Stores;

/// <summary>Exchanges messages between pairs of actors in two actor systems in this process.</summary>
internal sealed class ActorPingPong : IAsyncDisposable
{
    private const int Pairs = 16;
    private const int MessagesInFlightPerPair = 32;

    private readonly ActorSystem _left;
    private readonly ActorSystem _right;
    private readonly List<Counter> _counters = [];

    private ActorPingPong(ActorSystem left, ActorSystem right) => (_left, _right) = (left, right);

    /// <summary>Gets the number of messages received so far, in both directions.</summary>
    public long Messages => _counters.Sum(c => Volatile.Read(ref c.Value));

    /// <summary>Starts both actor systems and the message exchange of every pair.</summary>
    /// <param name="transport">The name of the transport's section under akka.remote.</param>
    /// <param name="size">The message size, in bytes.</param>
    public static async Task<ActorPingPong> StartAsync(string transport, int size)
    {
        var pingPong = new ActorPingPong(Create("left", transport), Create("right", transport));
        var remoteAddress = ((ExtendedActorSystem)pingPong._right).Provider.DefaultAddress;
        for (var i = 0; i < Pairs; i++)
        {
            pingPong._right.ActorOf(Props.Create(() => new Echo()), $"echo{i}");
            var echo = await pingPong._left.ActorSelection($"{remoteAddress}/user/echo{i}").ResolveOne(TimeSpan.FromSeconds(20));
            var counter = new Counter();
            pingPong._counters.Add(counter);
            pingPong._left.ActorOf(Props.Create(() => new Pinger(echo, size, MessagesInFlightPerPair, counter)));
        }
        return pingPong;
    }

    public async ValueTask DisposeAsync()
    {
        await _left.Terminate();
        await _right.Terminate();
    }

    private static ActorSystem Create(string name, string transport)
    {
        var config = ConfigurationFactory.ParseString(
            $$"""
            akka {
              loglevel = ERROR
              stdout-loglevel = OFF
              loggers = []
              log-dead-letters = off
              log-dead-letters-during-shutdown = off
              actor.provider = remote
              coordinated-shutdown.run-by-clr-shutdown-hook = off
              remote {
                enabled-transports = ["akka.remote.{{transport}}"]
                dot-netty.tcp {
                  hostname = "127.0.0.1"
                  port = 0
                  maximum-frame-size = 4 MiB
                }
              }
            }
            """
        );
        return ActorSystem.Create(name, config.WithFallback(UdpTransport.DefaultConfig()));
    }

    /// <summary>A message counter that is padded to prevent false sharing between cores.</summary>
    private sealed class Counter
    {
        public long Value;
#pragma warning disable CS0169, IDE0051 // The fields are only padding.
        private readonly long _a,
            _b,
            _c,
            _d,
            _e,
            _f,
            _g;
#pragma warning restore CS0169, IDE0051
    }

    private sealed class Echo : UntypedActor
    {
        protected override void OnReceive(object message) => Sender.Tell(message, Self);
    }

    private sealed class Pinger(IActorRef echo, int size, int depth, Counter counter) : UntypedActor
    {
        protected override void PreStart()
        {
            for (var i = 0; i < depth; i++)
                echo.Tell(new byte[size], Self);
        }

        protected override void OnReceive(object message)
        {
            counter.Value += 2;
            echo.Tell(message, Self);
        }
    }
}
