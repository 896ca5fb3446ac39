/** Whether this is StarlingMonkey, the default engine of jco. No other has this class. */
export const IS_DEFAULT_ENGINE = "MultipartFormData" in globalThis;
