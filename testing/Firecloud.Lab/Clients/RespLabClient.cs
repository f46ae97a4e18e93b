using System.Globalization;
using System.Net.Sockets;
using Firecloud.Testing.Checker;
using EntryVersion = Firecloud.Protocol.EntryVersion;

namespace Firecloud.Lab;

/// <summary>
/// A test client that sends all operations to one Firecloud node over the Redis protocol, and reconnects if the TCP connection is
/// lost.
/// </summary>
internal sealed class RespLabClient(string host, int port) : ILabClient
{
    private RespClient? _client;

    public async Task<LabAnswer> RunAsync(Operation operation, TimeSpan patience)
    {
        using var late = new CancellationTokenSource(patience);
        try
        {
            _client ??= await RespClient.ConnectAsync(host, port, cancellationToken: late.Token);
        }
        catch (Exception e) when (e is SocketException or OperationCanceledException)
        {
            return LabAnswer.Refused("no connection");
        }
        try
        {
            return AnswerOf(operation, await _client.AskAsync(Words(operation), late.Token));
        }
        catch (Exception e) when (e is SocketException or IOException or OperationCanceledException)
        {
            await DisposeAsync();
            return LabAnswer.Unknown(e is OperationCanceledException ? "timeout" : "connection lost");
        }
    }

    public async ValueTask DisposeAsync()
    {
        if (_client is { } client)
            await client.DisposeAsync();
        _client = null;
    }

    private static string[] Words(Operation operation) =>
        operation.Kind switch
        {
            OperationKind.Get => ["FIRECLOUD.GET", operation.Key],
            OperationKind.Put => ["SET", operation.Key, operation.Value!],
            OperationKind.CompareAndSetByVersion =>
            [
                "FIRECLOUD.CAS",
                operation.Key,
                TextOf(operation.ExpectedVersion),
                operation.Value!,
            ],
            OperationKind.Increment => ["INCRBY", operation.Key, operation.Delta.ToString(CultureInfo.InvariantCulture)],
            _ => throw new ArgumentException($"The test client does not support {operation.Kind}.", nameof(operation)),
        };

    private static LabAnswer AnswerOf(Operation operation, RespReply reply)
    {
        if (reply.IsError)
        {
            var word = reply.Text.Split(' ')[0];
            return word == "UNKNOWN" ? LabAnswer.Unknown(word, reply.Text) : LabAnswer.Refused(word, reply.Text);
        }
        return LabAnswer.Done(
            operation.Kind switch
            {
                OperationKind.Get when reply.Items is [var value, var version] => Answer.Got(
                    value.IsNothing ? null : value.Text,
                    VersionOf(version.Text)
                ),
                OperationKind.Put => Answer.Written(),
                OperationKind.CompareAndSetByVersion => reply.IsNothing
                    ? Answer.NotSwapped()
                    : Answer.Swapped(VersionOf(reply.Text)),
                OperationKind.Increment => Answer.Counted(reply.Number),
                _ => throw new InvalidDataException($"Unexpected reply to {operation.Kind}: {reply}"),
            }
        );
    }

    private static HistoryVersion? VersionOf(string text) =>
        EntryVersion.TryParse(text, out var version) && !version.IsNone
            ? new HistoryVersion(
                version.Ballot.Epoch,
                version.Ballot.Round,
                (ulong)version.Ballot.Node,
                version.Ballot.Boot,
                version.Sequence
            )
            : null;

    private static string TextOf(HistoryVersion? version) => version is { } v ? v.ToString() : "none";
}
