using System.Diagnostics;
using System.Runtime.CompilerServices;

namespace Firecloud.Server.Limits;

/// <summary>The expected processor time of a unit of work, which determines whether it waits in the fair work queue.</summary>
internal enum StepCost
{
    /// <summary>The work costs little more than reading the clock, so it is neither queued nor timed.</summary>
    Negligible,

    /// <summary>The work is queued only if the client has used up its time slice.</summary>
    Normal,

    /// <summary>The work can take milliseconds, so it is always queued.</summary>
    High,
}

/// <summary>Times a unit of work for a client. Disposing it charges the elapsed time to the account, if there is one.</summary>
internal readonly struct WorkStep(ClientAccount? account) : IDisposable
{
    private readonly long _startedAt = account is null ? 0 : Stopwatch.GetTimestamp();

    /// <summary>Charges the elapsed time to the client, less an allowance for the bytes that were written to it.</summary>
    public void End(long outputBytes = 0) => account?.ChargeStep(_startedAt, outputBytes);

    public void Dispose() => End();
}

/// <summary>
/// Awaits permission to start a unit of work. Unlike a task, it always resumes queued work on the work queue's thread.
/// </summary>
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
