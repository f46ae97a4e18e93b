// An evaluation never waits for memory, because other transactions may be waiting for its keys. A command whose response outgrows
// the memory that can be reserved immediately is deferred, and the connection submits it again with a larger reservation.
using System.Diagnostics;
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
    // The size of a long read is not known in advance. This reservation limits the number of such reads that a user runs.
    private const long LongReadBytes = 8 << 20;

    private readonly TaskCompletionSource _completion = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly List<StoreCommand> _evaluated = [];
    private Workspace? _workspace;
    private long _readBytes;
    private long _writtenBytes;
    private long _chargedBytes;

    /// <param name="client">The connection, which must not use its state until <see cref="RunAsync"/> has completed.</param>
    /// <param name="commands">The commands.</param>
    /// <param name="reservedBytes">The memory that the connection has reserved for responses, in bytes.</param>
    public RespPipeline(IClientContext client, List<StoreCommand> commands, long reservedBytes)
        : base(commands, client.Server.Groups.CreatePriority())
    {
        (Client, ReservedBytes, MayLock) = (client, reservedBytes, client.Session.MayWrite);
    }

    public IClientContext Client { get; }

    /// <summary>Gets a value indicating whether the pipeline neither joins nor delays another group.</summary>
    public bool RunsAlone { get; init; }

    /// <summary>Gets the memory that the connection has reserved for responses, in bytes.</summary>
    public long ReservedBytes { get; private set; }

    /// <summary>Gets the reservation that a deferred command needs, in bytes.</summary>
    public long WantedBytes { get; private set; }

    private long MaxBytes => Client.Server.Settings.MaxOutputBytes;

    /// <summary>Returns the refusal of a command that would read or return more than a client may retain.</summary>
    public static OperationResult CreateSizeRefusal(ServerContext server, string verb, long bytes, Key? key = null) =>
        OperationResult.Refused(
            RefusalCode.BadRequest,
            (key is { } only ? $"The command on the key '{RespErrors.Excerpt(only.Bytes)}'" : "The command")
                + $" would {verb} at least {bytes} bytes of values, but the limit per client is "
                + $"{server.Settings.MaxOutputBytes} (firecloud.advanced.resp.max-output). "
                + "Nothing was written. Use fewer keys or elements at a time."
        );

    /// <summary>Runs the commands, and sets the responses of the first <see cref="Pipeline.CompletedCount"/>.</summary>
    /// <exception cref="OperationCanceledException">The connection has ended, and the outcome is unknown.</exception>
    public async Task RunAsync()
    {
        var (commands, startedAt) = (Commands, Stopwatch.GetTimestamp());
        using (Client.Account.Terminated.UnsafeRegister(static state => ((RespPipeline)state!).Fail(null), this))
        {
            Client.Server.Groups.Submit(this);
            await _completion.Task;
        }
        ChangeWorkspace(null);
        _readBytes = 0;
        UpdateCharge();
        var (latency, completed) = (Stopwatch.GetElapsedTime(startedAt), new List<CompletedRequest>(CompletedCount));
        for (var i = 0; i < CompletedCount; i++)
        {
            var (command, result) = ((StoreCommand)commands[i], commands[i].Result!.Value);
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
        try
        {
            if (workspace != _workspace)
                ChangeWorkspace(workspace);
            _evaluated.Add(command);
            command.Number = workspace.CommandNumber;
            Retain(command, 0, 0);
            if (Client.Account.Flow.IsClosed)
                throw new OperationCanceledException();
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
    }

    /// <summary>Returns true if a command may retain a response. Otherwise, aborts or defers the command.</summary>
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
        else if (bytes >= Reservation.MinBytes && bytes > ReservedBytes)
            // Doubling keeps the number of waits small if the response outgrows the estimate.
            Reserve(command, Math.Min(MaxBytes, Math.Max(2 * ReservedBytes, otherBytes + expectedBytes)));
        return command is { Abort: null, IsDeferred: false };
    }

    /// <summary>Acts like <see cref="Admit"/> for the memory that the current command holds between its operations.</summary>
    public bool AdmitIntermediate(long bytes) => Admit(_evaluated[^1], bytes, bytes);

    /// <summary>Defers a long read, which the connection then submits in a pipeline that runs alone.</summary>
    public void DeferLongRead(StoreCommand command) => (command.IsDeferred, WantedBytes) = (true, LongReadBytes);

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
        _ = exception is null ? _completion.TrySetCanceled() : _completion.TrySetException(exception);
    }

    private void Reserve(StoreCommand command, long bytes)
    {
        if (Client.Account.Reservation.TryGrowTo(bytes))
            ReservedBytes = bytes;
        else
            (command.IsDeferred, WantedBytes) = (true, bytes);
    }

    // A pipeline can span many transactions, so the values of a finished transaction are released and no longer charged.
    private void ChangeWorkspace(Workspace? workspace)
    {
        foreach (var command in _evaluated)
        {
            RecordOwnChanges(command);
            command.Retained = (command.Retained.ResponseBytes, 0);
        }
        _evaluated.Clear();
        (_workspace, _writtenBytes) = (workspace, 0);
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

    // Most responses refer to the values that were read, so these are not counted twice. A written value that a later command
    // has deleted takes no memory.
    private bool UpdateCharge() =>
        Client.Account.SetUsage(
            ref _chargedBytes,
            Math.Max(0, _readBytes - Client.Batch.Bytes) + Math.Min(_writtenBytes, _workspace?.WrittenBytes ?? 0)
        );
}
