using System.Diagnostics;
using System.Runtime.CompilerServices;

namespace Firecloud.Server.Limits;

/// <summary>The expected processor time of a step, which determines when the step waits for a turn in the work queue.</summary>
internal enum StepCost
{
    /// <summary>The step costs little more than reading the clock, so it neither waits nor is measured.</summary>
    Negligible,

    /// <summary>The step waits if the client has used up its slice.</summary>
    Normal,

    /// <summary>The step can take milliseconds, so it always waits.</summary>
    High,
}

/// <summary>A running step. Disposing it charges its time to the account, unless that is null.</summary>
internal readonly struct WorkStep(ClientAccount? account) : IDisposable
{
    private readonly long _startedAt = account is null ? 0 : Stopwatch.GetTimestamp();

    /// <summary>Ends a step that has written the given number of bytes to the client.</summary>
    public void End(long outputBytes = 0) => account?.ChargeStep(_startedAt, outputBytes);

    public void Dispose() => End();
}

/// <summary>The awaitable start of a step. Unlike a task, it always continues on the thread that grants the turn.</summary>
internal readonly struct PendingStep(ClientAccount? account, FairWorkQueue.Turn? turn, bool canRefuse) : INotifyCompletion
{
    public bool IsCompleted => turn is null;

    public PendingStep GetAwaiter() => this;

    public void OnCompleted(Action continuation) => turn!.OnCompleted(continuation);

    public WorkStep GetResult() =>
        turn is null || turn.GetResult() ? new WorkStep(account)
        : canRefuse && !account!.Flow.IsClosed ? throw new TimeoutException()
        : throw new OperationCanceledException();
}
