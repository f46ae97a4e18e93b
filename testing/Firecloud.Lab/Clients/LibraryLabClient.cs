using Firecloud.Client;
using Firecloud.Testing.Checker;
using EntryVersion = Firecloud.Protocol.EntryVersion;

namespace Firecloud.Lab;

/// <summary>A test client that uses the Firecloud client library and can reach every node.</summary>
internal sealed class LibraryLabClient(FirecloudClient client) : ILabClient
{
    public async Task<LabAnswer> RunAsync(Operation operation, TimeSpan patience) =>
        operation.Kind switch
        {
            OperationKind.Get => AnswerOf(await client.GetAsync(operation.Key, patience), e =>
                Answer.Got(e?.Text, e is null ? null : VersionOf(e.Version))
            ),
            OperationKind.Put => AnswerOf(await client.PutAsync(operation.Key, operation.Value!, timeout: patience), v =>
                Answer.Written(VersionOf(v))
            ),
            OperationKind.CompareAndSetByVersion => AnswerOf(
                await client.CompareAndSetAsync(
                    operation.Key,
                    VersionOf(operation.ExpectedVersion),
                    StoreValue.FromString(operation.Value!),
                    timeout: patience
                ),
                s => s.Swapped ? Answer.Swapped(VersionOf(s.Version)) : Answer.NotSwapped()
            ),
            OperationKind.Delete => AnswerOf(await client.DeleteAsync(operation.Key, timeout: patience), _ => Answer.Written()),
            OperationKind.Increment => AnswerOf(await client.IncrementAsync(operation.Key, operation.Delta, patience), n =>
                Answer.Counted(n)
            ),
            _ => throw new ArgumentException($"The test client does not support {operation.Kind}.", nameof(operation)),
        };

    public ValueTask DisposeAsync() => client.DisposeAsync();

    private static LabAnswer AnswerOf<T>(Answer<T> answer, Func<T, Answer> done) =>
        answer switch
        {
            Done<T> result => LabAnswer.Done(done(result.Value)),
            Refused<T> refused => LabAnswer.Refused(refused.Reason.ToString(), refused.Message),
            Unknown<T> unknown => LabAnswer.Unknown("Unknown", unknown.Message),
            _ => throw new InvalidOperationException("Unexpected result type. A result must be Done, Refused or Unknown."),
        };

    public static HistoryVersion? VersionOf(EntryVersion version) =>
        version.IsNone
            ? null
            : new HistoryVersion(
                version.Ballot.Epoch,
                version.Ballot.Round,
                (ulong)version.Ballot.Node,
                version.Ballot.Boot,
                version.Sequence
            );

    private static EntryVersion VersionOf(HistoryVersion? version) =>
        version is { } v && EntryVersion.TryParse(v.ToString(), out var parsed) ? parsed : EntryVersion.None;
}
