using Firecloud.Testing.Checker;

namespace Firecloud.Lab;

/// <summary>The result of one client operation in a fault-injection test.</summary>
/// <param name="Answer">The result to record in the operation history.</param>
/// <param name="Error">A short error category, or null if the operation succeeded.</param>
/// <param name="Text">The complete error message.</param>
internal sealed record LabAnswer(Answer Answer, string? Error, string Text = "")
{
    public static LabAnswer Done(Answer answer) => new(answer, null);

    public static LabAnswer Refused(string error, string text = "") => new(Answer.Refused, error, text);

    public static LabAnswer Unknown(string error, string text = "") => new(Answer.Unknown, error, text);
}

/// <summary>A client for fault-injection tests that runs one operation at a time.</summary>
internal interface ILabClient : IAsyncDisposable
{
    /// <summary>Runs a get, a put, a compare-and-set by version or, if the store supports it, an increment.</summary>
    /// <param name="operation">The operation to run. Its timestamps and result are ignored.</param>
    /// <param name="patience">The time after which the client abandons the operation.</param>
    Task<LabAnswer> RunAsync(Operation operation, TimeSpan patience);
}
