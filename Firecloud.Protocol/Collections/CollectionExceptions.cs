using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>
/// Thrown when an operation on a B+-tree needs pages that are not loaded. The caller fetches the pages that
/// <see cref="PageSet.TakeMissing"/> returns, and then retries.
/// </summary>
internal sealed class PagesMissingException() : Exception("The operation needs pages that have not been fetched.");

/// <summary>Thrown when a B+-tree operation exceeds the work limit set by <see cref="PageSet.BeginOperation"/>.</summary>
internal sealed class LongOperationException() : Exception("The operation has exceeded its limit for work.");

/// <summary>Thrown when a B+-tree operation exceeds a limit or cannot read a page.</summary>
internal sealed class CollectionRefusedException(OperationResult result) : Exception(result.Message)
{
    public const string CorruptionRemedy = "Save its intact elements with 'firecloud export --salvage', and replace the key.";

    private const int MaxQuotedKeyLength = 128;

    /// <summary>Creates the refusal of a command that cannot succeed.</summary>
    /// <param name="key">The key of the collection.</param>
    /// <param name="problem">
    /// A verb phrase that describes what the command does wrong, such as "selects too many elements".
    /// </param>
    /// <param name="remedy">A sentence that tells the user what to do.</param>
    /// <param name="reason">The reason of the refusal.</param>
    public CollectionRefusedException(Key key, string problem, string remedy, RefusalCode reason = RefusalCode.BadRequest)
        : this(OperationResult.Refused(reason, $"The command on the key '{Quote(key)}' {problem}. Nothing was written. {remedy}"))
    { }

    public OperationResult Result => result;

    /// <summary>
    /// Gets the key of the page that was not found, or null. The tree is corrupt only if it still refers to that page after its
    /// root is read again.
    /// </summary>
    public Key? AbsentPage { get; private init; }

    public static CollectionRefusedException ForCorruption(Key key, string detail, Key? absentPage = null) =>
        new(key, $"found a corrupt collection. {detail.TrimEnd('.')}", CorruptionRemedy) { AbsentPage = absentPage };

    private static string Quote(Key key) =>
        string.Concat(DatabaseKeys.ToName(key).ToString().Take(MaxQuotedKeyLength).Select(c => char.IsControl(c) ? '?' : c));
}
