namespace Firecloud.Server.Access;

/// <summary>The errors of a failed login. The Redis protocol server and the HTTP server return the same text.</summary>
internal static class LoginErrors
{
    public const string WrongPassword = "WRONGPASS invalid username-password pair or user is disabled.";
    public const string TooManyLogins = "BUSY Too many login attempts are waiting to be verified. Retry later.";

    /// <summary>Returns the error for a login from a source that is throttled after too many failed attempts.</summary>
    public static string Throttled(string from, long delayMs) =>
        $"BUSY Too many failed logins from {from}. Retry in {delayMs} ms.";
}
