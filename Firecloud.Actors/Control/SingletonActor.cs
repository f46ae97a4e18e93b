// This actor receives no messages. The cluster singleton manager controls its work by starting and stopping it.
using Akka.Actor;

namespace Firecloud.Actors.Control;

/// <summary>The cluster singleton, which runs the balancer and schedules commit slot cleanups until the actor stops.</summary>
/// <param name="run">A function that runs the singleton's work until its token is canceled.</param>
internal sealed class SingletonActor(Func<CancellationToken, Task> run) : UntypedActor, IDisposable
{
    private readonly CancellationTokenSource _stopping = new();

    public void Dispose() => _stopping.Dispose();

    protected override void PreStart()
    {
        var cancellationToken = _stopping.Token;
        _ = Task.Run(() => run(cancellationToken), CancellationToken.None);
    }

    protected override void PostStop() => _stopping.Cancel();

    protected override void OnReceive(object message) => Unhandled(message);
}
