// A command never waits for memory inside a transaction, because other transactions may be waiting for its keys. If the memory
// for its response cannot be reserved immediately, the command is deferred, and the connection submits it again with a larger
// reservation.
using System.Diagnostics;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Scripts;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>The commands that a connection has submitted to the executor. Their memory is charged to the connection.</summary>
internal sealed class RespPipeline : Pipeline
{
    // The memory to reserve for a read of many collection elements, whose actual size is not known in advance. The reservation
    // limits how many such reads a user can run concurrently.
    private const long LongReadBytes = 8 << 20;

    private readonly TaskCompletionSource _completion = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly List<StoreCommand> _evaluated = [];
    private Workspace? _workspace;
    private long _readBytes;
    private long _writtenBytes;
    private long _wideKeyBytes; // The memory of a wide transaction's keys.
    private long _chargedBytes;

    /// <param name="client">The connection, which must not use its state until <see cref="RunAsync"/> has completed.</param>
    /// <param name="commands">The commands.</param>
    /// <param name="reservedBytes">The memory that the connection has reserved for responses, in bytes.</param>
    public RespPipeline(IClientContext client, List<StoreCommand> commands, long reservedBytes)
        : base(commands, client.Server.Groups.CreatePriority())
    {
        Client = client;
        ReservedBytes = reservedBytes;
        MayLock = client.Session.MayWrite;
    }

    public IClientContext Client { get; }

    /// <summary>
    /// Gets a value indicating whether the pipeline bypasses the user's queue and shares no transaction with other pipelines.
    /// </summary>
    public bool RunsAlone { get; init; }

    /// <summary>Gets the memory that the connection has reserved for responses, in bytes.</summary>
    public long ReservedBytes { get; private set; }

    /// <summary>Gets the memory that the connection must reserve before it resubmits a deferred command, in bytes.</summary>
    public long WantedBytes { get; private set; }

    private long MaxBytes => Client.Server.Settings.MaxOutputBytes;

    /// <summary>
    /// Creates the refusal for a command that would read or return more bytes than the per-client limit allows.
    /// </summary>
    public static OperationResult CreateSizeRefusal(ServerContext server, string verb, long bytes, Key? key = null) =>
        OperationResult.Refused(
            RefusalCode.BadRequest,
            (key is { } only ? $"The command on the key '{RespErrors.Excerpt(DatabaseKeys.ToName(only.Bytes))}'" : "The command")
                + $" would {verb} at least {bytes} bytes of values, but the limit per client is "
                + $"{server.Settings.MaxOutputBytes} (firecloud.advanced.resp.max-output). "
                + "Nothing was written. Use fewer keys or elements at a time, for example with COUNT."
        );

    /// <summary>
    /// Runs the commands, and sets a response for each of the first <see cref="Pipeline.CompletedCount"/> commands.
    /// </summary>
    /// <exception cref="OperationCanceledException">The connection has ended, and the outcome is unknown.</exception>
    public async Task RunAsync()
    {
        var commands = Commands;
        var startedAt = Stopwatch.GetTimestamp();
        using (Client.Account.Terminated.UnsafeRegister(static state => ((RespPipeline)state!).Fail(null), this))
        {
            Client.Server.Groups.Submit(this);
            await _completion.Task;
        }
        ChangeWorkspace(null);
        _readBytes = 0;
        UpdateCharge();
        var latency = Stopwatch.GetElapsedTime(startedAt);
        var completed = new List<CompletedRequest>(CompletedCount);
        for (var i = 0; i < CompletedCount; i++)
        {
            var command = (StoreCommand)commands[i];
            var result = commands[i].Result!.Value;
            command.SetResponse(result);
            if (command.Keys.Count > 0 && result.Reason != RefusalCode.BadRequest)
                completed.Add(CompletedRequest.From(command.Kind, result, latency));
        }
        if (completed.Count > 0)
            Client.Server.Node.Report(new RequestReport(completed));
    }

    /// <summary>Evaluates one of the commands, and aborts or defers it if it exceeds a limit.</summary>
    public async ValueTask EvaluateAsync(StoreCommand command, Workspace workspace)
    {
        var writtenBefore = workspace.WrittenBytes;
        var startedAt = Stopwatch.GetTimestamp();
        try
        {
            if (workspace != _workspace)
                ChangeWorkspace(workspace);
            _evaluated.Add(command);
            command.Number = workspace.CommandNumber;
            if (command.IsWide)
                _wideKeyBytes = (long)workspace.KeyCount * KeyLimits.TransactionBytesPerKey;
            Retain(command, 0, 0);
            if (Client.Account.Flow.IsClosed)
                throw new OperationCanceledException();
            // The locks may have taken long. An element that is popped for a worker that has left meanwhile would be lost.
            if (command.Call.Spec.Flags.HasFlag(CommandFlags.Blocking | CommandFlags.Write) && Client.HasInputEnded)
            {
                command.Abort = FailureResults.Cancelled;
                return;
            }
            if (Client.Presence.MayHaveLeft())
            {
                command.Abort = FailureResults.Interrupted;
                return;
            }
            if (command is ScriptInvocation { IsReadOnly: true } && Client.Account.ReadsStopped.IsCancellationRequested)
                throw new ScriptStoppedException(AbandonedScripts.Reason);
            var responseBytes = await command.EvaluateAsync(workspace, this);
            if (Admit(command, responseBytes, responseBytes) && workspace.Violation is null)
                Retain(command, responseBytes, Math.Max(0, workspace.WrittenBytes - writtenBefore));
            else
                command.ReleaseResults();
        }
        catch (ScriptStoppedException e)
        {
            command.Abort = e.Result;
            command.ReleaseResults();
        }
        catch (Exception e)
        {
            command.IsDeferred = true;
            Fail(e is OperationCanceledException ? null : e);
        }
        Client.Meter.AddRunTime(command.Call, Stopwatch.GetElapsedTime(startedAt));
    }

    /// <summary>
    /// Returns true if a command's response fits in the client's memory. Otherwise, aborts or defers the command.
    /// </summary>
    /// <param name="command">The command.</param>
    /// <param name="bytes">The size of the response so far, in bytes.</param>
    /// <param name="expectedBytes">The estimated size of the whole response, in bytes.</param>
    public bool Admit(StoreCommand command, long bytes, long expectedBytes)
    {
        var otherBytes = Client.Batch.Bytes;
        if (otherBytes + bytes > MaxBytes)
            command.Abort = CreateSizeRefusal(
                Client.Server,
                "return",
                otherBytes + bytes,
                command.Keys is [var only] ? only.Key : default(Key?)
            );
        else if (bytes >= MemoryReservation.MinBytes && bytes > ReservedBytes)
            // At least double the reservation, so that a response that keeps growing rarely has to wait for memory.
            Reserve(command, Math.Min(MaxBytes, Math.Max(2 * ReservedBytes, otherBytes + expectedBytes)));
        return command is { Abort: null, IsDeferred: false };
    }

    /// <summary>Applies the memory check of <see cref="Admit"/> to the current command's intermediate results.</summary>
    public bool AdmitIntermediate(long bytes) => Admit(_evaluated[^1], bytes, bytes);

    /// <summary>
    /// Defers a command that reads many collection elements, so that the connection resubmits it in a pipeline of its own.
    /// </summary>
    public void DeferLongRead(StoreCommand command)
    {
        command.IsDeferred = true;
        WantedBytes = LongReadBytes;
    }

    /// <inheritdoc/>
    public override OperationResult? ChargeReads(long bytes)
    {
        _readBytes = bytes;
        return bytes <= MaxBytes && UpdateCharge() ? null : CreateSizeRefusal(Client.Server, "read", bytes);
    }

    /// <inheritdoc/>
    public override void Complete() => _completion.TrySetResult();

    /// <summary>
    /// Cancels the pipeline and makes <see cref="RunAsync"/> throw the given exception, or a cancellation exception if it is
    /// null. This method is thread-safe.
    /// </summary>
    public void Fail(Exception? exception)
    {
        Cancel();
        if (exception is null)
            _completion.TrySetCanceled();
        else
            _completion.TrySetException(exception);
    }

    private void Reserve(StoreCommand command, long bytes)
    {
        if (Client.Account.Reservation.TryGrowTo(bytes))
        {
            ReservedBytes = bytes;
        }
        else
        {
            command.IsDeferred = true;
            WantedBytes = bytes;
        }
    }

    // Switches to the next transaction's copy of the keys, and stops charging the client for the values that the previous
    // transaction wrote. One pipeline can span many transactions.
    private void ChangeWorkspace(Workspace? workspace)
    {
        foreach (var command in _evaluated)
        {
            RecordOwnChanges(command);
            command.Retained = (command.Retained.ResponseBytes, 0);
        }
        _evaluated.Clear();
        _workspace = workspace;
        _writtenBytes = 0;
        _wideKeyBytes = 0;
    }

    // Client-side caching (CLIENT TRACKING) recognizes the client's own writes by their versions.
    private void RecordOwnChanges(StoreCommand command)
    {
        if (
            Client.Notifications.Tracking is not { } tracking
            || command is not { OwnChanges: null, Result: { Kind: ResultKind.Done, Outcome: Outcome.Applied } }
        )
            return;
        foreach (var key in command.GetOwnWrites(tracking.IsNoLoop))
        {
            if (_workspace!.GetVersionWrittenBy(command.Number, key) is { } version)
                (command.OwnChanges ??= []).Add((key, version));
        }
    }

    private void Retain(StoreCommand command, long responseBytes, long writtenBytes)
    {
        Client.Batch.TryCharge(responseBytes - command.Retained.ResponseBytes);
        _writtenBytes += writtenBytes - command.Retained.WrittenBytes;
        command.Retained = (responseBytes, writtenBytes);
        if (!UpdateCharge())
            throw new OperationCanceledException(); // The client has been evicted.
    }

    // Charges the client for the values read and written. Response bytes are subtracted, because they are already charged and
    // mostly refer to the values read. Written values that a later command has deleted are not charged.
    private bool UpdateCharge() =>
        Client.Account.SetUsage(
            ref _chargedBytes,
            Math.Max(0, _readBytes - Client.Batch.Bytes) + Math.Min(_writtenBytes, _workspace?.WrittenBytes ?? 0) + _wideKeyBytes
        );
}
