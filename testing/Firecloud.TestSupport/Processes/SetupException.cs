namespace Firecloud.TestSupport.Processes;

/// <summary>
/// Thrown when a test or benchmark cannot run in this environment. The message states what is missing and how to fix it.
/// </summary>
internal sealed class SetupException(string message) : Exception(message);
